//! Faults on real servers with a network of their own: see `raft_live::torture`.

use crate::harness::program;

/// Runs `raft-kv torture` and returns its output. `None` if the system doesn't allow it.
fn torture(arguments: &[&str]) -> Option<String> {
    let output = program().arg("torture").args(arguments).output().unwrap();
    let (text, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if errors.contains("need a network of their own") {
        eprintln!("SKIPPED: {errors}");
        return None;
    }
    assert!(output.status.success(), "{text}{errors}");
    Some(text.into_owned())
}

#[test]
fn all_answers_are_right_despite_faults() {
    let dir = tempfile::tempdir().unwrap();
    let histories = dir.path().join("histories");
    let arguments = ["--for", "5s", "--seed", "2", "--histories", histories.to_str().unwrap()];
    let faults = ["kill", "kill-all", "pause", "cut-off", "one-way", "transfer", "lose-disk", "replace"];
    let arguments: Vec<&str> =
        arguments.into_iter().chain(faults.iter().flat_map(|fault| ["--fault", fault])).collect();
    let Some(text) = torture(&arguments) else { return };
    assert!(text.contains("No acknowledged write was lost"), "{text}");
    assert!(text.lines().any(|line| line.contains("gRPC calls") && !line.ends_with(" 0")), "{text}");
    assert!(std::fs::read_to_string(histories).unwrap().lines().count() > 100);
}
