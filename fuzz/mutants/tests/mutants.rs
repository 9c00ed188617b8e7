//! Checks that the mutants apply to the current sources, and tests the tools that run them.
#![allow(missing_docs)]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use raft_mutants::{
    Limits, Mutant, Package, Scratch, Severity, Stop, TestKind, Trial, Verdict, catalogue, checks_out,
    run_limited, searches, summary, table,
};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

#[test]
fn every_mutant_applies() {
    let directory = root().join("fuzz/mutants/patches");
    if let Err(wrong) = checks_out(&root(), &directory) {
        panic!("fuzz/mutants/README.md explains how to refresh a patch\n{wrong}");
    }
}

#[test]
fn the_model_checker_searches_for_existing_mutants() {
    let directory = root().join("fuzz/mutants");
    let mutants = catalogue(&directory.join("patches")).unwrap();
    let searches = searches(&directory.join("explorer.txt")).unwrap();
    let unknown = searches.iter().find(|search| !mutants.iter().any(|mutant| mutant.name == search.mutant));
    assert_eq!(unknown, None);
    assert!(!searches.is_empty());
}

const HEAD: &str = "number: own\nseverity: S0\nclass: EL\nbreaks: One and one\n  is two.\n\n";

/// Returns a mutant that changes the only line of `sum.txt`.
fn patch(before: &str) -> String {
    format!("{HEAD}--- a/sum.txt\n+++ b/sum.txt\n@@ -1 +1 @@\n-{before}\n+1 + 1 = 3\n")
}

/// Creates a repository with `sum.txt`, and with these patches in `mutants`.
fn repository(patches: &[(&str, String)]) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("sum.txt"), "1 + 1 = 2\n").unwrap();
    let directory = root.path().join("mutants");
    std::fs::create_dir(&directory).unwrap();
    for (name, text) in patches {
        std::fs::write(directory.join(format!("{name}.patch")), text).unwrap();
    }
    let made = Command::new("git").args(["init", "--quiet"]).current_dir(root.path()).status();
    assert!(made.expect("git is needed").success());
    root
}

#[test]
fn a_mutant_changes_only_the_copy_and_can_be_undone() {
    let root = repository(&[("wrong_sum", patch("1 + 1 = 2"))]);
    let mutants = catalogue(&root.path().join("mutants")).unwrap();
    assert_eq!((mutants[0].breaks.as_str(), mutants[0].severity), ("One and one is two.", Severity::S0));

    let elsewhere = tempfile::tempdir().unwrap();
    let scratch = Scratch::new(root.path(), elsewhere.path()).unwrap();
    let copy = || std::fs::read_to_string(elsewhere.path().join("tree/sum.txt")).unwrap();
    scratch.apply(&mutants[0]).unwrap();
    std::fs::write(elsewhere.path().join("tree/left-over"), "by a test").unwrap();
    assert_eq!(copy(), "1 + 1 = 3\n");
    assert_eq!(std::fs::read_to_string(root.path().join("sum.txt")).unwrap(), "1 + 1 = 2\n");

    scratch.restore().unwrap();
    assert_eq!(copy(), "1 + 1 = 2\n");
    assert!(!elsewhere.path().join("tree/left-over").exists());
}

#[test]
fn a_copy_inside_the_repository_can_be_patched() {
    let root = repository(&[("wrong_sum", patch("1 + 1 = 2"))]);
    let mutants = catalogue(&root.path().join("mutants")).unwrap();
    std::fs::write(root.path().join(".gitignore"), "/target\n").unwrap();
    let scratch = Scratch::new(root.path(), &root.path().join("target/0")).unwrap();
    scratch.apply(&mutants[0]).unwrap();
    let copy = std::fs::read_to_string(root.path().join("target/0/tree/sum.txt")).unwrap();
    assert_eq!(copy, "1 + 1 = 3\n");
}

#[test]
fn each_patch_that_does_not_apply_is_named() {
    let fits = patch("1 + 1 = 2");
    let root = repository(&[
        ("fits", fits.clone()),
        ("stale", patch("2 + 2 = 4")),
        ("moved", fits.replace("sum.txt", "old.txt")),
    ]);
    let wrong = checks_out(root.path(), &root.path().join("mutants")).unwrap_err();
    let names: Vec<_> = wrong.lines().filter_map(|line| line.split(':').next()).collect();
    assert_eq!(names, ["moved", "stale"], "{wrong}");
    let headless = fits.replace("severity: S0\n", "");
    let root = repository(&[("headless", headless)]);
    let wrong = catalogue(&root.path().join("mutants")).unwrap_err();
    assert!(wrong.contains("'severity:' is missing"), "{wrong}");
}

#[test]
fn the_files_of_a_patch_decide_which_tests_judge_it() {
    let of = |file: &str| patch("1 + 1 = 2").replace("sum.txt", file);
    let read = |text: String| catalogue(&repository(&[("one", text)]).path().join("mutants"));
    for (file, package, kinds) in [
        ("raft-core/src/lib.rs", Package::Core, &TestKind::ALL[..]),
        ("examples/runtime/host/src/lib.rs", Package::Host, &[TestKind::Tests]),
        ("examples/kv/store/src/lib.rs", Package::Store, &[TestKind::Tests]),
    ] {
        let mutant = read(of(file)).unwrap().remove(0);
        let judges: Vec<_> = TestKind::ALL.into_iter().filter(|kind| mutant.is_for(*kind)).collect();
        assert_eq!((mutant.package, &judges[..]), (package, kinds));
    }
    let host = || of("examples/runtime/host/src/lib.rs");
    assert!(read(host() + &of("raft-core/src/lib.rs")).unwrap_err().contains("several crates"));
    assert!(read(format!("only: simulator\n{}", host())).unwrap_err().contains("can't notice"));
}

/// Returns a mutant with this name and these results.
fn trial(name: &str, verdicts: [Verdict; 3], explained: Option<&str>) -> Trial {
    let mutant = Mutant {
        name: name.to_owned(),
        number: "own".to_owned(),
        severity: Severity::S0,
        class: "EL".to_owned(),
        breaks: "a rule".to_owned(),
        package: Package::Core,
        only: None,
        explained: explained.map(str::to_owned),
        patch: PathBuf::new(),
    };
    Trial { mutant, result: Ok(verdicts) }
}

#[test]
fn the_summary_names_the_mutants_that_need_attention() {
    let caught = |by: &str| Verdict::Caught { by: by.to_owned(), cpu: Duration::from_millis(1_500) };
    let survived = || Verdict::Survived { tried: "9 runs".to_owned() };
    let trials = [
        trial("both", [caught("1, first a"), Verdict::NotRun, caught("seed 3: 1: two lead")], None),
        trial("by_tests", [caught("2, first b"), survived(), survived()], None),
        trial("missed", [survived(), survived(), survived()], None),
        trial("equal", [survived(), survived(), survived()], Some("it is the same")),
    ];
    let text = summary(&trials);
    assert!(text.starts_with("4 mutants: 2 caught, 1 explained, 1 survived\n"), "{text}");
    assert!(text.contains("simulator: 1 of 4 caught, after 1.5 s"), "{text}");
    assert!(text.contains("S0, not caught by the simulator: by_tests, missed\n"), "{text}");
    assert!(text.contains("\nsurvived: missed\n"), "{text}");
    let rows = table(&trials);
    let column = |row: &str, cell: &str| row.find(cell).unwrap_or_else(|| panic!("no {cell} in {row}"));
    let lines: Vec<&str> = rows.lines().collect();
    assert_eq!(column(lines[0], "simulator"), column(lines[1], "1.5 s: seed 3"));
}

#[test]
fn a_program_that_hangs_is_killed() {
    let output = tempfile::NamedTempFile::new().unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", "echo begun; exec sleep 1000"]);
    let limits = Limits::of(Duration::from_millis(100));
    let finished = run_limited(&mut command, limits, output.path(), &Stop::default()).unwrap();
    assert!(finished.status.is_none() && !finished.succeeded());
    assert_eq!(finished.output, "begun\n");
}

#[test]
fn the_output_of_a_program_is_limited_but_not_its_other_files() {
    let directory = tempfile::tempdir().unwrap();
    let run = |script| {
        let mut command = Command::new("sh");
        command.args(["-c", script]).current_dir(&directory);
        let limits = Limits::of(Duration::from_secs(60));
        run_limited(&mut command, limits, &directory.path().join("output"), &Stop::default()).unwrap()
    };
    // The files are sparse.
    assert!(run("dd if=/dev/zero of=large bs=1000 seek=300000 count=1").succeeded());
    assert!(run("dd if=/dev/zero of=output bs=1000 seek=100001 count=1 && exec sleep 100").status.is_none());
}
