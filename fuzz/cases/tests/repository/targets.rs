//! Checks that no test is left out by a manifest or a ring, and that no package includes another's files.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::{ROOT, texts};

/// The languages of code blocks that `cargo test` doesn't compile.
const OTHER_LANGUAGES: [&str; 5] = ["text", "console", "json", "toml", "sh"];

/// Returns whether a doc comment in this file has an example that `cargo test` would run.
fn has_example(text: &str) -> bool {
    let comments = text.lines().map(str::trim_start).filter(|line| line.starts_with("//"));
    let fences = comments.filter_map(|line| line.trim_start_matches(['/', '!', ' ']).strip_prefix("```"));
    // Every other line ends a block.
    fences.step_by(2).any(|language| !OTHER_LANGUAGES.contains(&language))
}

fn cargo(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO")).args(arguments).current_dir(ROOT).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn metadata() -> Value {
    serde_json::from_str(&cargo(&["metadata", "--no-deps", "--offline", "--format-version", "1"])).unwrap()
}

/// CI runs the three rings, and not the whole workspace.
#[test]
fn each_package_with_tests_is_in_exactly_one_ring() {
    let (metadata, commands) = (metadata(), cargo(&["--list"]));
    let aliases = commands.lines().filter(|line| line.trim_start().starts_with("test-"));
    let patterns = Vec::from_iter(aliases.flat_map(|line| line.split(" -p ").skip(1)));
    for package in metadata["packages"].as_array().unwrap() {
        let name = package["name"].as_str().unwrap();
        let matches = |it: &&&str| it.strip_suffix('*').map_or(**it == name, |start| name.starts_with(start));
        let is_core = metadata["workspace_default_members"].as_array().unwrap().contains(&package["id"]);
        let rings = usize::from(is_core) + patterns.iter().filter(matches).count();
        let has_tests = |target: &Value| target["test"] == true || target["doctest"] == true;
        let least = usize::from(package["targets"].as_array().unwrap().iter().any(has_tests));
        assert!((least..=1).contains(&rings), "{name} is in {rings} rings: see .cargo/config.toml");
    }
}

#[test]
fn no_module_is_a_file_of_another_package() {
    let package = |file: &Path| {
        let file = file.canonicalize().unwrap();
        file.ancestors().find(|directory| directory.join("Cargo.toml").exists()).map(Path::to_owned)
    };
    for (name, text) in texts().iter().filter(|(name, _)| name.ends_with(".rs")) {
        let file = Path::new(ROOT).join(name);
        for path in
            text.lines().filter_map(|line| line.trim().strip_prefix("#[path = \"")?.strip_suffix("\"]"))
        {
            let is_own = package(&file.parent().unwrap().join(path)) == package(&file);
            assert!(is_own, "{name} includes {path}: move shared code to a library, such as fuzz/cases");
        }
    }
}

/// Programs and libraries without tests aren't compiled as tests, which saves time. Their manifests say so.
#[test]
fn code_that_is_not_tested_has_no_tests() {
    let root = Path::new(ROOT).canonicalize().unwrap();
    let metadata = metadata();
    let packages = metadata["packages"].as_array().unwrap();
    let targets: Vec<&Value> =
        packages.iter().flat_map(|package| package["targets"].as_array().unwrap()).collect();
    let tested: Vec<&Value> =
        targets.iter().filter(|target| target["test"] == true).map(|target| &target["src_path"]).collect();
    let texts = texts();
    let mut checked = 0;
    for target in targets {
        let is_library = target["kind"][0] == "lib";
        let (is_tested, has_doctests) = (tested.contains(&&target["src_path"]), target["doctest"] == true);
        if !is_library && target["kind"][0] != "bin" || is_tested && (has_doctests || !is_library) {
            continue;
        }
        let path = Path::new(target["src_path"].as_str().unwrap()).strip_prefix(&root).unwrap();
        // A library and a binary can share a directory, so only the declared modules count.
        let source = std::fs::read_to_string(root.join(path)).unwrap();
        let declared = source.lines().filter_map(|line| line.split_once("mod ")?.1.strip_suffix(';'));
        let mut modules: Vec<_> = declared.map(|module| path.with_file_name(module)).collect();
        modules.push(path.with_extension(""));
        for (name, text) in &texts {
            let Some(stem) = name.strip_suffix(".rs") else { continue };
            if modules.iter().any(|module| Path::new(stem).starts_with(module)) {
                assert!(is_tested || !text.contains("#[test]"), "{name} has tests that never run");
                assert!(
                    has_doctests || !is_library || !has_example(text),
                    "{name} has examples that never run"
                );
                checked += 1;
            }
        }
    }
    assert!(checked > 0);
}
