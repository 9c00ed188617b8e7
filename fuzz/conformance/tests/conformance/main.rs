//! Runs the conformance scripts of this repository, and those of a larger collection if there is one.

mod scenario_command;

use std::path::Path;

use raft_conformance::{MORE_SCRIPTS, more_scripts, own_scripts, run_file, scripts};

fn all_pass(directory: &Path) {
    let files = scripts(directory).unwrap();
    assert!(!files.is_empty(), "{} holds no scripts", directory.display());
    let mut failures = Vec::new();
    for file in &files {
        failures.extend(run_file(file).failure().map(|why| format!("{}: {why}", file.display())));
    }
    assert!(
        failures.is_empty(),
        "{} of {} scripts differ:\n{}",
        failures.len(),
        files.len(),
        failures.join("\n")
    );
}

#[test]
fn the_scripts_of_this_repository_pass() {
    all_pass(&own_scripts());
}

#[test]
fn the_scripts_of_a_larger_collection_pass() {
    match more_scripts().unwrap() {
        Some(directory) => all_pass(&directory),
        None => println!("running only fuzz/conformance/scripts: {MORE_SCRIPTS} isn't set"),
    }
}
