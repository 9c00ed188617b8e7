//! Checks which steps `.ci/run` repeats. It runs in a small repository, where the steps do nothing.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::{ROOT, tracked};

const CORE: &str = "raft-core/src/lib.rs";
const SERVER: &str = "examples/kv/src/lib.rs";
const DOCUMENT: &str = "raft-core/CHOOSING.md";

/// Replaces each step by one that succeeds, except that `$FAILS` fails and `$EDITS` changes the core.
const STUBS: &str = r#"
for name in "${names[@]}"; do
  eval "step_$name() { [ \"\${EDITS:-}\" != $name ] || echo >>raft-core/src/lib.rs; [ \"\${FAILS:-}\" != $name ]; }"
  lane[$name]=main
done
"#;

struct Repository(TempDir);

impl Repository {
    fn new() -> Repository {
        let repository = Repository(tempfile::tempdir().unwrap());
        let root = repository.0.path();
        fs::create_dir(root.join(".ci")).unwrap();
        for name in ["run", "records", "steps", "tools", "platforms"].map(|name| format!(".ci/{name}")) {
            fs::copy(Path::new(ROOT).join(&name), root.join(&name)).unwrap();
        }
        repository.append(".ci/steps", STUBS);
        repository.append(".gitignore", "/target");
        repository.append("Cargo.toml", "[workspace]");
        repository.append("Cargo.lock", "version = 4");
        [CORE, SERVER, DOCUMENT].iter().for_each(|name| repository.append(name, ""));
        repository.git(&["init", "--quiet"]);
        repository.commit();
        repository
    }

    fn append(&self, name: &str, line: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, fs::read_to_string(&path).unwrap_or_default() + line + "\n").unwrap();
    }

    fn git(&self, arguments: &[&str]) {
        let mut git = Command::new("git");
        git.args(["-c", "user.name=ci", "-c", "user.email=ci@example.com"]).args(arguments);
        assert!(git.current_dir(&self.0).status().unwrap().success());
    }

    fn commit(&self) {
        self.git(&["add", "--all"]);
        self.git(&["commit", "--quiet", "--no-gpg-sign", "--no-verify", "--message", "a change"]);
    }

    fn change(&self, name: &str) {
        self.append(name, "changed");
        self.commit();
    }

    /// Runs `.ci/run` with a command line, and returns the steps that it hasn't skipped.
    fn run(&self, variables: &str, arguments: &str) -> BTreeSet<String> {
        let mut run = Command::new("bash");
        run.args(["-c", &format!("{variables} .ci/run {arguments}")]).current_dir(&self.0);
        let output = run.env_remove("CARGO_TARGET_DIR").env_remove("SEED").output().unwrap();
        assert_eq!(output.status.success(), !variables.contains("FAILS"), "{output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        let ran = text.lines().filter(|line| line.ends_with(" s of CPU"));
        ran.map(|line| line.split_whitespace().nth(1).unwrap().to_owned()).collect()
    }
}

#[track_caller]
fn assert_runs(ran: &BTreeSet<String>, due: &[&str], skipped: &[&str]) {
    assert!(due.iter().all(|step| ran.contains(*step)), "{ran:?}");
    assert!(!skipped.iter().any(|step| ran.contains(*step)), "{ran:?}");
}

#[test]
fn a_change_repeats_the_steps_that_it_can_reach() {
    let repository = Repository::new();
    let of_server = ["cluster", "server-tests", "rolling-upgrade", "etcd", "kubernetes", "torture"];
    let of_core = ["tests", "runtime-tests", "simulation", "proof", "worlds", "node-worlds"];
    let all = repository.run("", "--all");
    assert_runs(&all, &[of_server, of_core].concat(), &[]);
    assert!(repository.run("", "--all").is_empty());

    repository.change(DOCUMENT);
    assert_eq!(Vec::from_iter(repository.run("", "--all")), ["packages", "prose", "spelling"]);
    repository.change(SERVER);
    assert_runs(&repository.run("", "--all"), &of_server, &of_core);
    repository.change(CORE);
    assert_runs(&repository.run("", "--all"), &[of_server, of_core].concat(), &[]);
    assert_eq!(repository.run("", "--all --again"), all);
}

#[test]
fn a_dirty_tree_records_nothing_and_repeats_the_steps_that_read_its_changes() {
    let repository = Repository::new();
    repository.append("raft-core/src/new.rs", "");
    let all = repository.run("", "");
    assert!(!repository.0.path().join("target/ci-records").exists());
    repository.commit();
    assert_eq!(repository.run("", ""), all);

    repository.append(SERVER, "changed");
    for _ in 0..2 {
        assert_runs(&repository.run("", ""), &["server-tests"], &["tests"]);
    }
    repository.git(&["checkout", "--quiet", "."]);

    // A step that has passed says nothing about files that have changed while it ran.
    repository.run("EDITS=tests", "tests");
    repository.git(&["checkout", "--quiet", "."]);
    assert_runs(&repository.run("", ""), &["tests"], &["runtime-tests"]);
}

#[test]
fn a_failure_another_seed_and_a_changed_definition_repeat_a_step() {
    let repository = Repository::new();
    let all = repository.run("FAILS=proof", "");
    assert_eq!(Vec::from_iter(repository.run("SEED=1", "")), ["proof"]);
    assert_eq!(repository.run("SEED=2", ""), all);

    for body in ["true", "true; true"] {
        repository
            .append(".ci/steps", &format!("need_history() {{ {body}; }}; step_tests() {{ need_history; }}"));
        repository.commit();
        assert_runs(&repository.run("", ""), &["tests"], &["runtime-tests"]);
    }
}

/// A misspelt or outdated path would keep a step from ever being due.
#[test]
fn each_path_of_a_step_has_a_file() {
    let script = "step() { echo \"${*:5}\"; }; source .ci/steps";
    let output = Command::new("bash").args(["-c", script]).current_dir(ROOT).output().unwrap();
    let (text, files) = (String::from_utf8(output.stdout).unwrap(), tracked());
    let paths = BTreeSet::from_iter(text.split_whitespace());
    assert!(output.status.success() && paths.len() > 50, "{text}");
    for path in paths {
        let matches = |file: &String| match path.split_once('*') {
            Some((start, end)) => file.starts_with(start) && file.ends_with(end),
            None => path == "." || Path::new(file).starts_with(path),
        };
        assert!(files.iter().any(matches), "a step names {path}, which git doesn't know");
    }
}
