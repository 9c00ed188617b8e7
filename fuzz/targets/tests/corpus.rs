//! Runs the fuzz targets on stable Rust, with their corpus and some variations of it.
#![allow(missing_docs)]

use std::collections::BTreeSet;
use std::fs;
use std::panic::catch_unwind;
use std::path::{Path, PathBuf};

use fastrand::Rng;
use raft_targets::{TARGETS, corpus, vary};

fn package() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn no_input_of_the_corpus_breaks_a_guarantee() {
    for (name, target) in TARGETS {
        let files = corpus(name).unwrap_or_else(|error| panic!("the corpus of {name}: {error}"));
        assert!(!files.is_empty(), "{name} has no corpus");
        for (path, bytes) in files {
            assert!(catch_unwind(|| target(&bytes)).is_ok(), "{}: the panic is above", path.display());
        }
    }
}

#[test]
fn no_variation_of_the_corpus_breaks_a_guarantee() {
    for (name, target) in TARGETS {
        let inputs: Vec<Vec<u8>> = corpus(name).unwrap().into_iter().map(|(_, bytes)| bytes).collect();
        let mut rng = Rng::with_seed(7);
        // Each input of these two runs until the cluster has recovered, which takes much longer.
        let count = match name {
            "disk" => 2,
            "host_machine" => 15,
            _ => 300,
        };
        for number in 1..=count {
            let bytes = vary(&mut rng, &inputs);
            assert!(catch_unwind(|| target(&bytes)).is_ok(), "{name}, input {number}: the panic is above");
        }
    }
}

/// Otherwise no test would run the target.
#[test]
fn the_library_knows_every_target_of_cargo_fuzz() {
    let files = fs::read_dir(package().join("../fuzz_targets")).unwrap().map(|file| file.unwrap().path());
    let files = files.filter(|path| path.extension().is_some_and(|extension| extension == "rs"));
    let names: BTreeSet<String> =
        files.map(|path| path.file_stem().unwrap().to_string_lossy().into_owned()).collect();
    assert_eq!(names, TARGETS.iter().map(|(name, _)| (*name).to_owned()).collect());
}

/// Otherwise `any_calls` would miss a call or a setting that users have.
#[test]
fn any_calls_covers_every_public_method_and_every_setting() {
    let read = |path: &Path| fs::read_to_string(path).unwrap();
    let core = package().join("../../raft-core/src");
    let targets = package().join("src");
    let calls = [read(&targets.join("calls.rs")), read(&targets.join("watched.rs"))].concat();
    let node = [
        "raw_node.rs",
        "raw_node/builder.rs",
        "raw_node/requests.rs",
        "raw_node/inspect.rs",
        "raw_node/interop.rs",
    ]
    .map(|file| read(&core.join(file)));
    let node = node.concat();
    let methods = node.lines().filter_map(|line| line.strip_prefix("    pub fn "));
    let methods: BTreeSet<&str> = methods.filter_map(|rest| rest.split(['(', '<']).next()).collect();
    assert!(methods.contains("step"), "the layout of the source has changed: {methods:?}");
    for name in methods {
        // The destination of the logs doesn't affect the node.
        let called = name.ends_with("logger") || calls.contains(&format!("{name}("));
        assert!(called, "fuzz/targets/src/calls.rs must call the new method RawNode::{name}");
    }
    let config = read(&core.join("config.rs"));
    let settings = config.lines().filter_map(|line| line.strip_prefix("    pub ")?.split_once(": "));
    let settings: BTreeSet<&str> =
        settings.map(|(name, _)| name).filter(|name| !name.contains(' ')).collect();
    assert!(settings.contains("pre_vote"), "the layout of the source has changed: {settings:?}");
    for name in settings {
        let changed = name == "id" || calls.contains(&format!("config.{name} = "));
        assert!(changed, "fuzz/targets/src/calls.rs must change the new setting Config::{name}");
    }
}
