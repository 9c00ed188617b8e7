//! Runs simulated clusters on storages with faults.

use std::ops::Range;

use raft_core::{ConfState, NodeId};
use raft_sim::invariant::Invariant;
use raft_sim::parts::Parts;
use raft_sim::{Failure, Options, Report, run_with};

use super::wrong::{Fault, Wrong};

/// Makes nodes whose storage has this fault, if any.
#[derive(Clone, Copy)]
struct WithFault(Option<Fault>);

impl Parts for WithFault {
    type Machine = ();
    type Storage = Wrong;

    fn machine(&self, _: NodeId) {}

    fn storage(&self, _: NodeId, conf_state: &ConfState) -> Result<Wrong, String> {
        Ok(Wrong::new(conf_state, self.0))
    }
}

fn first_failure(fault: Option<Fault>, seeds: Range<u64>) -> Result<Report, Box<Failure>> {
    let mut sum = Report::default();
    for seed in seeds {
        sum.add(&run_with(seed, &Options::default(), &WithFault(fault))?);
    }
    Ok(sum)
}

#[test]
fn a_storage_without_a_fault_passes() {
    let sum =
        first_failure(None, 70_100..70_100 + cases::of(30)).unwrap_or_else(|failure| panic!("{failure}"));
    let [snapshots, crashes, changes] = [50, 300, 50].map(cases::of);
    assert!(sum.snapshots > snapshots && sum.crashes > crashes && sum.changes > changes, "{sum:?}");
}

#[test]
fn a_storage_fault_is_reported_with_its_seed() {
    use Fault::*;
    let faults = [
        (OneEntryTooMany, Invariant::AppendContents, "bytes in one message"),
        (NothingUnderASmallLimit, Invariant::Convergence, "no write succeeds"),
        (KeepsTheOldTail, Invariant::ContiguousLog, "after a write: last_index is"),
        (
            ForgetsVotes,
            Invariant::FaithfulRestart,
            "after a crash: initial_state returns the hard state that was written last",
        ),
        (LosesTheLastSync, Invariant::FaithfulRestart, "after a crash"),
        (TearsWrites, Invariant::FaithfulRestart, "after a crash"),
        (ReordersWrites, Invariant::FaithfulRestart, "after a crash: initial_state returns the hard state"),
        (UnavailableBeforeTheLog, Invariant::FaithfulRestart, "indexes before the log return Compacted"),
        (CompactedAfterTheLog, Invariant::FaithfulRestart, "indexes after the log return Unavailable"),
        (ForgetsTheTermBeforeTheLog, Invariant::FaithfulRestart, "term works from first_index() - 1"),
        (GivesOldSnapshots, Invariant::FaithfulRestart, "snapshot returns SnapshotTemporarilyUnavailable"),
        (
            HidesItsSnapshot,
            Invariant::FaithfulRestart,
            "initial_state returns the index of the latest snapshot",
        ),
        (CompactsTooMuch, Invariant::ContiguousLog, "its snapshot is of"),
        (BeginsOneLate, Invariant::FaithfulRestart, "entries returns"),
        (FetchesForever, Invariant::FaithfulRestart, "the entries are being fetched"),
    ];
    for (fault, invariant, words) in faults {
        // Some faults need a crash at a certain moment, so few seeds show them. The range begins near such
        // seeds.
        let first = match fault {
            KeepsTheOldTail | ReordersWrites => 70_373,
            TearsWrites => 70_401,
            _ => 70_361,
        };
        let failure = first_failure(Some(fault), first..71_000).err();
        let failure = failure.unwrap_or_else(|| panic!("{fault:?} passes"));
        assert_eq!(failure.violation.invariant, invariant, "{fault:?}: {failure}");
        assert!(failure.violation.what.contains(words), "{fault:?}: {failure}");
        let seed = format!("seed {} at", failure.seed);
        assert!(failure.to_string().contains(&seed), "{fault:?}: {failure}");
    }
}
