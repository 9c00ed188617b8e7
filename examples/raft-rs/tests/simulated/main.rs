//! Runs a loop that is written for raft-rs in the simulated clusters of `raft_sim::program`.

mod glue;
mod mistakes;
mod server;
mod store;

use raft_sim::program::{Duty, EventLoop, Plan};

use glue::Simulated;
use mistakes::{Mistake, PLANTED};

/// Checks `RAFT_SEEDS` random runs, and that they do some of everything.
fn passes<L: EventLoop>(mistake: Option<Mistake>) {
    PLANTED.set(mistake);
    let seeds = std::env::var("RAFT_SEEDS").map_or(10, |count| count.parse().unwrap());
    let run = |seed| Plan::from_seed(seed).run::<L>().unwrap_or_else(|it| panic!("{}", it.shrink::<L>()));
    let runs: Vec<_> = (0..seeds).map(run).collect();
    assert!(runs.iter().any(|it| ![it.writes, it.reads, it.changes, it.snapshots, it.crashes].contains(&0)));
    assert_eq!(run(0), runs[0], "runs must be repeatable");
}

/// Checks the first finding in each of the two loops.
fn is_named(mistake: Mistake, duty: Duty) {
    PLANTED.set(Some(mistake));
    for run in [Plan::run::<Simulated<false>>, Plan::run::<Simulated<true>>] {
        let finding = (0..100).find_map(|seed| run(&Plan::from_seed(seed)).err()).expect("no run fails");
        assert_eq!(finding.duty(), Some(duty), "{finding}");
    }
}

#[test]
fn the_blocking_loop_keeps_its_duties() {
    passes::<Simulated<false>>(None);
}

#[test]
fn the_loop_with_a_background_writer_keeps_its_duties() {
    passes::<Simulated<true>>(None);
}

#[test]
fn a_hard_state_that_is_stored_before_its_entries_is_named() {
    is_named(Mistake::HardStateApart, Duty::WriteInOrder);
}

#[test]
fn a_reply_before_the_write_is_named() {
    is_named(Mistake::ReplyFirst, Duty::PersistBeforeSend);
}

#[test]
fn a_log_that_is_cleared_before_the_snapshot_is_stored_is_named() {
    is_named(Mistake::StateAfterLog, Duty::WriteInOrder);
}

#[test]
fn a_state_machine_ahead_of_the_stored_commit_index_is_harmless() {
    passes::<Simulated<false>>(Some(Mistake::StateBeforeCommit));
    passes::<Simulated<true>>(Some(Mistake::StateBeforeCommit));
}
