//! Checks that the loop in README.md is the code that runs.

#[test]
fn the_loop_in_the_readme_is_copied_from_three_rs() {
    let readme = include_str!("../../../../README.md");
    let source = include_str!("../../../../raft-core/examples/three.rs");
    let (_, rest) = readme.rsplit_once("```rust\n").unwrap();
    let (code, _) = rest.split_once("```").unwrap();
    let mut lines = source.lines().map(str::trim);
    for line in code.lines().map(str::trim) {
        assert!(
            lines.any(|other| other == line),
            "README.md has a line that raft-core/examples/three.rs doesn't: {line}"
        );
    }
}
