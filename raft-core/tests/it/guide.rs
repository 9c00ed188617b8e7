//! The guide shows the code that is tested, and its links work in a repository browser and in rustdoc.

use std::fs;
use std::path::Path;

fn code_blocks(chapter: &str) -> Vec<&str> {
    chapter.split("```rust\n").skip(1).map(|rest| rest.split_once("```").unwrap().0).collect()
}

#[test]
fn the_first_service_is_the_example_four() {
    let (_, program) = include_str!("../../examples/four.rs").split_once("\n\n").unwrap();
    let (program, _) = program.split_once("\n#[test]").unwrap();
    assert_eq!(code_blocks(include_str!("../../guide/first_service.md")).join("\n"), program);
}

#[test]
fn the_storage_is_the_one_that_the_test_kit_checks() {
    let tables = include_str!("../../src/guide/storage/tables.rs");
    assert!(code_blocks(include_str!("../../guide/storage.md")).contains(&tables));
}

#[test]
fn each_link_to_a_file_resolves_and_has_a_target_for_rustdoc() {
    let guide = Path::new(env!("CARGO_MANIFEST_DIR")).join("guide");
    for chapter in fs::read_dir(&guide).unwrap().map(|entry| entry.unwrap().path()) {
        let module = guide.join("../src/guide").join(chapter.file_name().unwrap()).with_extension("rs");
        let (text, module) =
            (fs::read_to_string(&chapter).unwrap(), fs::read_to_string(module).unwrap_or_default());
        let links = text.lines().filter_map(|line| line.strip_prefix('[')?.split_once("]: "));
        for (label, target) in links.filter(|(_, target)| !target.contains([':', ' '])) {
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            let found = fs::read_to_string(guide.join(file)).is_ok_and(|page| {
                heading.is_empty()
                    || page.to_lowercase().replace(' ', "-").contains(&format!("#-{heading}\n"))
            });
            assert!(found, "{chapter:?} links to {target}, which doesn't exist");
            assert!(
                module.contains(&format!("[{label}]: ")),
                "define [{label}] in the module of {chapter:?}"
            );
        }
    }
}
