//! Checks the text files of the repository, and its mutants.
#![allow(missing_docs)]

mod language;
mod mutants;
mod readme;
mod references;
mod targets;

use std::path::Path;
use std::process::Command;

/// Returns the text files that git tracks, with their contents.
fn texts() -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let list = ["ls-files", "-z"];
    let listed = Command::new("git").args(list).current_dir(&root).output().expect("git is needed");
    assert!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
    let names = String::from_utf8(listed.stdout).unwrap();
    let texts = names.split_terminator('\0').filter_map(|name| {
        let text = std::fs::read_to_string(root.join(name)).ok()?;
        Some((name.to_owned(), text))
    });
    texts.collect()
}
