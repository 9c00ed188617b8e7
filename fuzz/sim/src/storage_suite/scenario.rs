//! The scenarios: steps that the suite takes with a storage.

use fastrand::Rng;

use crate::random::AnyIndex;

/// A step.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Write(Write),
    /// Saves a snapshot of the application, `lag` entries before the commit index.
    SaveSnapshot {
        lag: u64,
    },
    /// Allows the storage to drop the entries that the latest snapshot covers, except the last `keep`.
    Compact {
        keep: u64,
    },
    Sync,
    Crash,
    /// A crash in the middle of a write.
    CrashWhileWriting(Write),
}

/// The contents of a `Ready`, relative to the current state. The model turns it into data that a node could
/// write.
#[derive(Clone, Debug, Default)]
pub(super) struct Write {
    /// A snapshot from a leader, this many entries after the commit index.
    pub(super) receive_ahead: Option<u64>,
    pub(super) append: Option<Append>,
    /// Whether to start a new term with a vote.
    pub(super) new_term: bool,
    /// The percentage of the uncommitted entries to commit.
    pub(super) commit_percent: u64,
    /// The new value of `catching_up`, if it changes.
    pub(super) catching_up: Option<bool>,
}

/// Entries to append.
#[derive(Clone, Debug, Default)]
pub(super) struct Append {
    /// Number of entries to replace. Committed entries are never replaced.
    pub(super) back: u64,
    pub(super) count: u64,
    /// Size of each entry's data in bytes.
    pub(super) size: usize,
    /// Whether to use all kinds of entries, not only commands.
    pub(super) all_kinds: bool,
}

const SYNC: Step = Step::Sync;
const CRASH: Step = Step::Crash;

fn append(count: u64) -> Step {
    append_of(Append { count, size: 10, ..Append::default() })
}

fn append_of(append: Append) -> Step {
    Step::Write(Write { append: Some(append), ..Write::default() })
}

fn replace(back: u64, count: u64) -> Step {
    append_of(Append { back, count, size: 10, ..Append::default() })
}

fn sized(count: u64, size: usize) -> Step {
    append_of(Append { count, size, ..Append::default() })
}

fn commit(commit_percent: u64) -> Step {
    Step::Write(Write { commit_percent, ..Write::default() })
}

fn vote() -> Step {
    Step::Write(Write { new_term: true, ..Write::default() })
}

fn catching_up(catching_up: bool) -> Step {
    Step::Write(Write { catching_up: Some(catching_up), ..Write::default() })
}

fn torn(count: u64, new_term: bool) -> Step {
    let append = Append { back: 1, count, size: 500, ..Append::default() };
    Step::CrashWhileWriting(Write { append: Some(append), new_term, ..Write::default() })
}

fn receive(ahead: u64, entries: u64) -> Step {
    let append = (entries > 0).then(|| Append { count: entries, size: 10, ..Append::default() });
    Step::Write(Write { receive_ahead: Some(ahead), append, ..Write::default() })
}

fn save(lag: u64) -> Step {
    Step::SaveSnapshot { lag }
}

fn compact(keep: u64) -> Step {
    Step::Compact { keep }
}

/// Returns the fixed scenarios with their names.
pub(super) fn scenarios() -> Vec<(&'static str, Vec<Step>)> {
    let everything = Append { count: 14, all_kinds: true, size: 10, ..Append::default() };
    vec![
        ("an empty log", vec![CRASH, SYNC, CRASH]),
        ("appending and syncing entries", vec![append(3), append(2), SYNC, CRASH, append(1), SYNC, CRASH]),
        ("entries of every kind", vec![append_of(everything), SYNC, CRASH]),
        (
            "entries of all sizes",
            vec![sized(3, 1), sized(2, 127), sized(2, 300), sized(1, 70_000), sized(3, 20)],
        ),
        (
            "large entries",
            vec![sized(1, 3 << 20), sized(2, 1 << 20), SYNC, CRASH, replace(2, 1), SYNC, CRASH],
        ),
        (
            "replacing a suffix by a shorter, an equal and a longer one",
            vec![append(8), SYNC, replace(5, 2), replace(2, 2), SYNC, CRASH, replace(3, 7), SYNC, CRASH],
        ),
        (
            // A restart can rewrite files, so the next one may find something else (B019).
            "restarting twice after entries were overwritten",
            vec![append(6), SYNC, replace(4, 4), SYNC, CRASH, CRASH, replace(5, 2), SYNC, CRASH, CRASH],
        ),
        (
            "restarting twice after a snapshot replaced a longer log",
            vec![append(12), SYNC, receive(3, 0), SYNC, CRASH, CRASH, append(1), SYNC, CRASH, CRASH],
        ),
        ("replacing the whole log", vec![append(4), replace(4, 1), SYNC, CRASH, replace(1, 6)]),
        (
            "votes and commit indexes",
            vec![vote(), SYNC, CRASH, append(4), commit(50), vote(), SYNC, commit(100), CRASH],
        ),
        (
            "losing data and catching up again",
            vec![
                append(2),
                catching_up(true),
                SYNC,
                CRASH,
                catching_up(true),
                append(1),
                CRASH,
                catching_up(false),
                SYNC,
                CRASH,
            ],
        ),
        (
            "crashing before a sync",
            vec![append(2), SYNC, append(2), vote(), replace(1, 3), commit(100), CRASH, append(1), CRASH],
        ),
        (
            "crashing in the middle of a write",
            vec![append(3), SYNC, torn(4, true), append(1), SYNC, torn(30, false), torn(1, true), CRASH],
        ),
        (
            "compacting after local snapshots",
            vec![
                append(9),
                commit(70),
                save(2),
                compact(2),
                SYNC,
                CRASH,
                compact(0),
                SYNC,
                CRASH,
                commit(100),
                save(0),
            ],
        ),
        (
            "compacting the whole log",
            vec![append(5), commit(100), save(0), compact(0), SYNC, CRASH, append(2), SYNC, CRASH],
        ),
        ("receiving a snapshot into an empty log", vec![receive(10, 0), SYNC, CRASH, append(3), SYNC, CRASH]),
        (
            "receiving a snapshot that replaces a log",
            vec![append(12), commit(20), SYNC, receive(3, 0), SYNC, CRASH, append(2), SYNC, CRASH],
        ),
        (
            "receiving a snapshot with entries after it",
            vec![append(3), receive(20, 4), SYNC, CRASH, receive(2, 1), CRASH],
        ),
        (
            "receiving a snapshot and crashing before a sync",
            vec![append(6), commit(50), SYNC, receive(30, 2), append(2), CRASH, append(1), SYNC, CRASH],
        ),
        (
            "replacing a suffix right after the compacted part",
            vec![append(6), commit(50), save(0), compact(0), SYNC, replace(3, 1), SYNC, replace(1, 5), CRASH],
        ),
    ]
}

/// Returns a random scenario.
pub(super) fn random_scenario(seed: u64) -> Vec<Step> {
    let mut rng = Rng::with_seed(seed);
    (0..rng.index(5..40)).map(|_| random_step(&mut rng)).collect()
}

fn random_step(rng: &mut Rng) -> Step {
    match rng.u32(0..20) {
        0..11 => Step::Write(random_write(rng)),
        11..13 => save(rng.u64(0..3)),
        13 | 14 => compact(rng.u64(0..4)),
        15..18 => SYNC,
        18 => Step::CrashWhileWriting(random_write(rng)),
        _ => CRASH,
    }
}

fn random_write(rng: &mut Rng) -> Write {
    Write {
        receive_ahead: (rng.u32(0..12) == 0).then(|| rng.u64(1..15)),
        append: (rng.u32(0..5) > 0).then(|| Append {
            back: if rng.bool() { 0 } else { rng.u64(0..6) },
            count: rng.u64(1..6),
            size: [0, 5, 40, 200, 5_000][rng.index(0..5)],
            all_kinds: rng.bool(),
        }),
        new_term: rng.u32(0..5) == 0,
        commit_percent: [0, 0, 50, 100][rng.index(0..4)],
        catching_up: (rng.u32(0..10) == 0).then(|| rng.bool()),
    }
}
