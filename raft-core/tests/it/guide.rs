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
fn the_durable_loop_is_the_example_journal() {
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/templates/journal/src");
    let code =
        |name| fs::read_to_string(example.join(name)).unwrap().split_once("\n\n").unwrap().1.to_owned();
    let blocks = code_blocks(include_str!("../../guide/durable_loop.md"));
    let [state, server @ .., limits, start, glue] = &blocks[..] else { panic!("blocks are missing") };
    assert_eq!((server.join("\n"), glue.to_string()), (code("server.rs"), code("glue.rs")));
    assert_eq!(*state, code("state.rs"));
    assert!(code("main.rs").contains(limits) && code("main.rs").contains(start));
}

#[test]
fn the_state_in_a_database_is_the_tested_one() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz/mistakes/tests/it/durable_state/state.rs");
    let code = fs::read_to_string(file).unwrap();
    assert_eq!(
        code_blocks(include_str!("../../guide/durable_state.md")),
        [code.split_once("\n\n").unwrap().1]
    );
}

#[test]
fn the_recipes_are_the_tested_ones() {
    let chapters =
        [include_str!("../../guide/many_groups.md"), include_str!("../../guide/membership.md")].concat();
    for file in [
        include_str!("many_groups/add.rs"),
        include_str!("many_groups/balance.rs"),
        include_str!("many_groups/replace.rs"),
        include_str!("many_groups/sleep.rs"),
    ] {
        let (_, code) = file.split_once("\n\n").unwrap();
        assert!(code_blocks(&chapters).contains(&code), "the guide lacks this code:\n{code}");
    }
}

#[test]
fn each_chapter_is_in_the_index_and_hides_no_code() {
    let index = include_str!("../../guide/README.md");
    for chapter in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("guide")).unwrap() {
        let chapter = chapter.unwrap();
        let name = chapter.file_name().into_string().unwrap();
        assert!(name == "README.md" || index.contains(&format!("]: {name}\n")), "add {name} to the index");
        let code = code_blocks(&fs::read_to_string(chapter.path()).unwrap()).concat();
        let hidden = code.lines().find(|line| line.trim_start().starts_with("# "));
        assert_eq!(hidden, None, "only rustdoc hides this line of {name}");
    }
}

#[test]
fn each_link_to_a_file_resolves_and_has_a_target_for_rustdoc() {
    let guide = Path::new(env!("CARGO_MANIFEST_DIR")).join("guide");
    for chapter in fs::read_dir(&guide).unwrap().map(|entry| entry.unwrap().path()) {
        let module = guide.join(match chapter.file_stem().unwrap().to_str().unwrap() {
            "README" => "../src/guide.rs".to_owned(),
            "the_loop" => "../src/lib.rs".to_owned(),
            name => format!("../src/guide/{name}.rs"),
        });
        let (text, module) =
            (fs::read_to_string(&chapter).unwrap(), fs::read_to_string(module).unwrap_or_default());
        let links = text.lines().filter_map(|line| line.strip_prefix('[')?.split_once("]: "));
        for (label, target) in links.filter(|(_, target)| !target.contains([':', ' '])) {
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            let page = fs::read_to_string(guide.join(file)).unwrap_or_default();
            let has_heading = page.to_lowercase().replace(' ', "-").contains(&format!("#-{heading}\n"));
            let found = guide.join(file).exists() && (heading.is_empty() || has_heading);
            assert!(found, "{chapter:?} links to {target}, which doesn't exist");
            assert!(
                module.contains(&format!("[{label}]: ")),
                "define [{label}] in the module of {chapter:?}"
            );
        }
    }
}
