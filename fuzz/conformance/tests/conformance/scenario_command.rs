//! Tests the command `scenario`: its output, its totals and its exit code.

use std::fs;
use std::path::Path;
use std::process::Command;

/// Returns the exit code and the standard output.
fn run(arguments: &[&Path]) -> (Option<i32>, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_scenario")).args(arguments).output().unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

const GOOD: &str = "add-nodes 1 voters=(1) index=2\n----\nok\n\ncampaign 1\n----\nok\n";
/// A script in which the second and the third directive differ.
const BAD: &str = "add-nodes 1 voters=(1) index=2\n----\nok\n\n\
    raft-state\n----\n1: StateFollower (Voter) Term:1 Lead:0\n\ncampaign 1\n----\nnever\n";

/// Returns a directory with these scripts.
fn directory(scripts: &[(&str, &[u8])]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (name, content) in scripts {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    directory
}

fn last_line(output: &str) -> &str {
    output.lines().last().unwrap()
}

#[test]
fn correct_scripts_pass() {
    let directory = directory(&[("a.txt", GOOD.as_bytes()), ("below/b.txt", GOOD.as_bytes())]);
    assert_eq!(run(&[directory.path()]), (Some(0), "2 passed, 0 failed\n".to_owned()));
    let file = directory.path().join("a.txt");
    assert_eq!(run(&[&file, directory.path()]), (Some(0), "3 passed, 0 failed\n".to_owned()));
}

#[test]
fn only_the_first_difference_of_a_script_is_shown() {
    let directory =
        directory(&[("a.txt", BAD.as_bytes()), ("b.txt", GOOD.as_bytes()), ("c/d.txt", BAD.as_bytes())]);
    let (code, output) = run(&[directory.path()]);
    assert_eq!(code, Some(1), "{output}");
    for name in ["a.txt", "c/d.txt"] {
        let shown = format!(
            "{}: line 5: raft-state\n  - 1: StateFollower (Voter) Term:1 Lead:0\n  + 1: StateFollower (Voter) Term:0 Lead:0\n",
            directory.path().join(name).display()
        );
        assert!(output.contains(&shown), "{output}");
    }
    assert!(!output.contains("never"), "a later difference is shown:\n{output}");
    assert_eq!(last_line(&output), "1 passed, 2 failed");
}

#[test]
fn unreadable_files_fail_and_the_rest_is_run() {
    let directory = directory(&[
        ("a.txt", b"add-nodes 1 voters=(1) index=2"),
        ("b.txt", b"\xff\xfe"),
        ("c.txt", GOOD.as_bytes()),
        ("notes.md", b"no script"),
    ]);
    let nowhere = directory.path().join("nowhere.txt");
    let (code, output) = run(&[&nowhere, directory.path()]);
    assert_eq!(code, Some(1), "{output}");
    for (name, why) in [
        ("nowhere.txt", "No such file"),
        ("a.txt", "line 1: the directive has no ----"),
        ("b.txt", "valid UTF-8"),
    ] {
        let line =
            output.lines().find(|line| line.contains(name)).unwrap_or_else(|| panic!("{name}: {output}"));
        assert!(line.contains(why), "{line}");
    }
    assert_eq!(last_line(&output), "1 passed, 3 failed");
}

#[test]
fn a_directory_without_scripts_fails() {
    let directory = directory(&[("good.txt", GOOD.as_bytes()), ("empty/notes.md", b"no script")]);
    let (code, output) = run(&[&directory.path().join("empty"), &directory.path().join("good.txt")]);
    assert_eq!(code, Some(1), "{output}");
    assert!(output.contains("empty: no scripts in this directory"), "{output}");
    assert_eq!(last_line(&output), "1 passed, 1 failed");
}

#[test]
fn an_unknown_option_is_rejected() {
    assert_eq!(run(&[Path::new("--no-such-option")]), (Some(2), String::new()));
}

#[test]
fn all_known_scripts_run_by_default() {
    let more = directory(&[("a.txt", GOOD.as_bytes())]);
    let own = raft_conformance::scripts(&raft_conformance::own_scripts()).unwrap().len();
    let with = |value: &Path| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_scenario"));
        command.env(raft_conformance::MORE_SCRIPTS, value).output().unwrap()
    };
    let output = with(more.path());
    assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("{} passed, 0 failed\n", own + 1));
    let missing = with(&more.path().join("missing"));
    assert_eq!(missing.status.code(), Some(2));
    assert!(String::from_utf8(missing.stderr).unwrap().contains("is not a directory"));
}
