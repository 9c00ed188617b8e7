//! Checks that everything the repository's files refer to exists.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use regex::Regex;

use crate::texts;

const BUGS: &str = "fuzz/mutants/BUGS.md";

/// Returns the fault numbers in a text, such as B001.
fn faults(text: &str) -> BTreeSet<&str> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric());
    let is_fault = |word: &&str| {
        word.len() == 4 && word.starts_with('B') && word[1..].bytes().all(|digit| digit.is_ascii_digit())
    };
    words.filter(is_fault).collect()
}

#[test]
#[ignore = "`.ci/run prose` runs it"]
fn every_cited_fault_is_described_and_every_described_fault_is_cited() {
    let texts = texts();
    let (catalogue, others): (Vec<_>, Vec<_>) = texts.iter().partition(|(name, _)| name == BUGS);
    let rows = catalogue.iter().flat_map(|(_, text)| text.lines());
    let described: Vec<&str> = rows.filter_map(|row| row.strip_prefix("| B")?.split(' ').next()).collect();
    let known: BTreeSet<String> = described.iter().map(|number| format!("B{number}")).collect();
    assert_eq!(known.len(), described.len(), "{BUGS} describes a fault twice");

    let mut cited = BTreeSet::new();
    for (name, text) in others {
        for fault in faults(text) {
            assert!(known.contains(fault), "{name} cites {fault}, which isn't in {BUGS}");
            cited.insert(fault.to_owned());
        }
    }
    let unused: Vec<&String> = known.difference(&cited).collect();
    assert!(unused.is_empty(), "{BUGS} describes faults that nothing cites: {unused:?}");
}

/// A clone must be self-contained, so no file may refer to one outside the repository.
#[test]
#[ignore = "`.ci/run prose` runs it"]
fn no_file_refers_to_one_outside_the_repository() {
    let this_file = "fuzz/cases/tests/repository/references.rs";
    for (name, text) in texts().iter().filter(|(name, _)| name != this_file) {
        let found = text.lines().position(|line| line.contains("../shared"));
        assert_eq!(
            found.map(|at| at + 1),
            None,
            "{name} refers to a file outside the repository in this line"
        );
    }
}

/// Commits of other projects may be cited, so this asks git which hashes are ours. A shallow clone knows only
/// those that the two pages name.
#[test]
#[ignore = "`.ci/run prose` runs it"]
fn only_the_changelog_and_the_compatibility_page_name_our_commits() {
    let hash = Regex::new(r"\b[0-9a-f]{7,40}\b").unwrap();
    let pages = texts().into_iter().filter(|(name, _)| name.ends_with(".md"));
    let (allowed, others): (Vec<_>, Vec<_>) =
        pages.partition(|(name, _)| name == "CHANGELOG.md" || name == "raft-core/COMPATIBILITY.md");
    let history = Command::new("git").args(["-C", env!("CARGO_MANIFEST_DIR"), "rev-list", "HEAD"]).output();
    let history = String::from_utf8(history.unwrap().stdout).unwrap();
    let released = allowed.iter().flat_map(|(_, text)| hash.find_iter(text).map(|found| found.as_str()));
    let ours: Vec<&str> = history.lines().chain(released).collect();

    let mut named = Vec::new();
    for (name, text) in &others {
        for found in hash.find_iter(text).map(|found| found.as_str()) {
            if ours.iter().any(|commit| commit.starts_with(found)) {
                named.push(format!("{name}: {found}"));
            }
        }
    }
    assert!(named.is_empty(), "name the version, or link to COMPATIBILITY.md:\n{}", named.join("\n"));
}

/// `cargo install --git` starts at the package, and fails if it takes `fuzz/Cargo.toml` for the workspace.
#[test]
fn every_package_finds_its_workspace() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for (name, _) in texts().iter().filter(|(name, _)| name.ends_with("Cargo.toml")) {
        let arguments = ["metadata", "--no-deps", "--format-version=1", "--manifest-path", name];
        let output = Command::new(env!("CARGO")).args(arguments).current_dir(&root).output().unwrap();
        assert!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
    }
}
