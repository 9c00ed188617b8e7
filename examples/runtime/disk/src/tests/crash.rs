//! Kills a writing process at random moments, and checks that its acknowledged writes are still there.

use std::io::Read;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::model::Model;
use super::*;

/// The environment variables that pass the data directory and the seed to the child process.
const DIR: &str = "RAFT_CRASH_TEST_DIR";
const SEED: &str = "RAFT_CRASH_TEST_SEED";

/// The process that is killed. It prints a dot before each step. Does nothing when it runs as a normal test.
#[test]
fn child() {
    let (Ok(dir), Ok(seed)) = (std::env::var(DIR), std::env::var(SEED)) else { return };
    let mut disk = open(Path::new(&dir)).unwrap();
    let (mut model, mut random) = (Model::of(&disk.reader), Rng::with_seed(seed.parse().unwrap()));
    loop {
        eprint!(".");
        model.step(&mut disk, &mut random, true);
    }
}

/// A second directory, whose process is never killed, repeats every acknowledged step for comparison.
#[test]
fn acknowledged_writes_survive_a_kill_at_any_moment() {
    let (dir, (_safe, mut twin)) = (tempfile::tempdir().unwrap(), written(&[]));
    bootstrap(dir.path()).unwrap();
    let (mut model, mut delays) = (Model::default(), Rng::with_seed(1));
    for seed in 0..25 {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "tests::crash::child", "--nocapture", "--test-threads=1"])
            .env(DIR, dir.path())
            .env(SEED, seed.to_string())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        child.stderr.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        // This doesn't wait for a condition: it chooses the random moment of the kill.
        std::thread::sleep(Duration::from_micros(delays.u64(..60_000)));
        child.kill().unwrap();
        let acknowledged = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
        assert!(acknowledged.chars().all(|it| it == '.'), "{acknowledged}");

        let mut random = Rng::with_seed(seed);
        acknowledged.chars().for_each(|_| model.step(&mut twin, &mut random, true));
        let found = Model::of(&open(dir.path()).unwrap().reader);
        if found != model {
            // The interrupted step may have been completed.
            model.step(&mut twin, &mut random, true);
        }
        assert_eq!(found, model, "seed {seed}");
    }
    assert_ne!(model, Model::default(), "no step was completed in any round");
}
