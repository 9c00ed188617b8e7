//! Checks the text files of the repository.
#![allow(
    missing_docs,
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::unwrap_used
)]

#[cfg(target_os = "linux")]
mod ci;
mod links;
mod readme;
mod references;
mod targets;
mod width;

use std::path::Path;
use std::process::Command;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Returns the paths of the files that git tracks.
fn tracked() -> Vec<String> {
    let listed = Command::new("git").args(["-C", ROOT, "ls-files", "-z"]).output().expect("git is needed");
    assert!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
    String::from_utf8(listed.stdout).unwrap().split_terminator('\0').map(str::to_owned).collect()
}

/// Returns the text files that git tracks, with their contents.
fn texts() -> Vec<(String, String)> {
    let texts = tracked().into_iter().filter_map(|name| {
        let text = std::fs::read_to_string(Path::new(ROOT).join(&name)).ok()?;
        Some((name, text))
    });
    texts.collect()
}
