//! Checks that the Rust in README.md is code that runs.

/// Asserts that the lines of a code block occur in `source`, in their order. Comments don't count, and a
/// block comment stands for the omitted rest of its line.
fn assert_copied(block: usize, source: &str) {
    let readme = include_str!("../../../../README.md");
    let (code, _) = readme.split("```rust\n").nth(block).unwrap().split_once("```").unwrap();
    let mut lines = source.lines().map(|line| line.trim_start_matches([' ', '/']));
    for line in code.lines() {
        let line = line.split(" //").next().unwrap().split(" /*").next().unwrap().trim();
        assert!(lines.any(|other| other == line), "README.md has a line that its source doesn't: {line}");
    }
}

#[test]
fn the_loop_in_the_readme_is_copied_from_three_rs() {
    assert_copied(1, include_str!("../../../../raft-core/examples/three.rs"));
}

#[test]
fn the_lines_for_host_in_the_readme_are_a_doctest() {
    assert_copied(2, include_str!("../../../../examples/runtime/host/src/lib.rs"));
}

/// The tests of the other templates type such a line into a process.
#[test]
fn no_program_ends_at_a_line_that_is_not_utf_8() {
    for source in [
        include_str!("../../../../examples/runtime/host/README.md"),
        include_str!("../../../../examples/templates/sockets/src/main.rs"),
    ] {
        assert!(!source.contains("stdin().lines()"), "split the input as bytes, and decode each line");
    }
}
