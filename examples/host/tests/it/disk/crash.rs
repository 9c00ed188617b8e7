//! Kills a writing process at random moments, and checks that its acknowledged writes are still there.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::*;

/// The environment variable that passes the data directory to the child process.
const DIR: &str = "RAFT_KV_CRASH_TEST_DIR";

/// Runs the n-th step on the current log. Steps overwrite the end of the log, take snapshots and install
/// them, so that kills interrupt all of these.
fn step(disk: &mut Disk, n: u64) {
    let (first, last) = (disk.reader.first_index().get(), disk.reader.last_index().get());
    match n % 8 {
        6 if last > 20 => {
            let position = LogPosition { term: disk.reader.term(index(last)).unwrap(), index: index(last) };
            let snapshot = make_snapshot(&disk.snapshots, position, &vec![n as u8; 100_000]);
            disk.writer.record_snapshot(GroupId::FIRST, &snapshot, None).unwrap();
        }
        7 => {
            let position = at(n, last + 5);
            let snapshot = make_snapshot(&disk.snapshots, position, &vec![n as u8; 100_000]);
            let hard_state = Some(hard_state(n, last + 5));
            let batch = WriteBatch {
                group: GroupId::FIRST,
                snapshot: Some(snapshot),
                entries: entries(n, last + 6..=last + 8).into(),
                hard_state,
            };
            disk.writer.write(&[batch], true).unwrap();
        }
        _ => {
            // Overwrites the log from here on with entries of a new term, in two batches.
            let from =
                last.saturating_sub(n % 5).max(first).max(disk.reader.initial_state().0.commit.get() + 1);
            let middle = from + n % 30;
            let batches = [appended(n, from..=middle, 0), appended(n, middle + 1..=middle + 3, 0)];
            let commit = disk.reader.initial_state().0.commit.get();
            let batches =
                batches.map(|batch| WriteBatch { hard_state: Some(hard_state(n, commit)), ..batch });
            disk.writer.write(&batches, true).unwrap();
        }
    }
}

/// Describes the contents: hard state, snapshot, and the term and index of each entry. Ends with a full stop,
/// so that an incomplete line can be recognised.
fn summary(disk: &Disk) -> String {
    let all = read_all(disk);
    assert!(
        all.iter().all(|it| *it == entry(it.term.get(), it.index.get())),
        "an entry has the wrong contents"
    );
    let positions: Vec<_> = all.iter().map(|entry| entry.position().to_string()).collect();
    let snapshot = disk.reader.latest_snapshot().map(|snapshot| snapshot.position().to_string());
    let (hard_state, _) = disk.reader.initial_state();
    format!("{} {:?} {snapshot:?} {}.", hard_state.term, hard_state.commit, positions.join(","))
}

/// The process that is killed. Does nothing when it runs as a normal test.
#[test]
fn child() {
    let Ok(dir) = std::env::var(DIR) else { return };
    let mut disk = open(Path::new(&dir)).unwrap();
    let mut out = std::io::stderr();
    let start = disk.reader.initial_state().0.term.get() + 1;
    writeln!(out, "up {start} {}", summary(&disk)).unwrap();
    for n in start.. {
        step(&mut disk, n);
        writeln!(out, "ack {n} {}", summary(&disk)).unwrap();
    }
}

/// Splits a line of the child into the event, the number of the step, and the summary after it.
fn parse(line: &str) -> Option<(&str, u64, &str)> {
    let (what, rest) = line.split_once(' ')?;
    let (step, summary) = rest.split_once(' ')?;
    Some((what, step.parse().ok()?, summary))
}

/// A second directory, whose process is never killed, repeats every acknowledged step for comparison.
#[test]
fn acknowledged_writes_survive_a_kill_at_any_moment() {
    let (dir, safe) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut expected = open(safe.path()).unwrap();
    let mut delays = random(0x5eed);
    let (mut steps, mut unacknowledged) = (0, 0);
    // The step that may have been completed without an acknowledgement.
    let mut next = 1;
    for round in 0..25 {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "disk::crash::child", "--nocapture", "--test-threads=1"])
            .env(DIR, dir.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let up = lines.next().unwrap().unwrap();
        let Some(("up", start, found)) = parse(&up) else { panic!("round {round}: {up}") };
        let delay = Duration::from_micros(delays() % 60_000);
        let killer = std::thread::spawn(move || {
            // This doesn't wait for a condition: it chooses the random moment of the kill.
            std::thread::sleep(delay);
            child.kill().unwrap();
            child.wait().unwrap();
        });
        if found != summary(&expected) {
            step(&mut expected, next);
            unacknowledged += 1;
        }
        assert_eq!(found, summary(&expected), "round {round}");
        next = start;
        for line in lines.map_while(Result::ok) {
            // The last line may be incomplete.
            if let Some(("ack", n, summary_there)) = parse(&line)
                && n == next
                && line.ends_with('.')
            {
                step(&mut expected, n);
                assert_eq!(summary_there, summary(&expected), "round {round}, step {n}");
                next = n + 1;
                steps += 1;
            }
        }
        killer.join().unwrap();
    }
    assert!(steps > 0, "no step was acknowledged in any round ({unacknowledged} completed without)");
}

/// Returns a random number generator (SplitMix64).
pub(crate) fn random(seed: u64) -> impl FnMut() -> u64 {
    let mut state = seed;
    move || {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}
