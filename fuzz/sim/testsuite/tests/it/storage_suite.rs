//! The storage suite accepts correct storages, and names the rule that a faulty one breaks.

mod simulated;
mod wrong;

use raft_core::{ConfState, Index, MemoryStorage, Ready, Snapshot, StorageError};
use raft_sim::storage_suite::{Rule, StorageUnderTest, check};

use wrong::{Fault, Wrong};

/// The current contents, and those that would survive a crash.
struct InMemory {
    now: MemoryStorage,
    durable: MemoryStorage,
}

impl StorageUnderTest for InMemory {
    type Storage = MemoryStorage;
    type Error = StorageError;

    fn storage(&self) -> &MemoryStorage {
        &self.now
    }

    fn write(&mut self, ready: &Ready) -> Result<(), StorageError> {
        self.now.persist(ready)
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.durable = self.now.clone();
        Ok(())
    }

    fn crash(&mut self) -> Result<(), StorageError> {
        self.now = self.durable.clone();
        Ok(())
    }

    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StorageError> {
        self.now.set_snapshot(snapshot.clone());
        Ok(())
    }

    fn compact(&mut self, index: Index) -> Result<(), StorageError> {
        self.now.compact(index)
    }
}

#[test]
fn memory_storage_passes() {
    let create = |conf_state: &ConfState| {
        let storage = MemoryStorage::with_conf_state(conf_state.clone());
        Ok(InMemory { now: storage.clone(), durable: storage })
    };
    check(create).unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn the_faulty_storage_passes_without_a_fault() {
    check(|conf_state| Ok(Wrong::new(conf_state, None))).unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn each_fault_breaks_the_expected_rule() {
    use Fault::*;
    let faults = [
        (OneEntryTooMany, Rule::ByteLimit),
        (NothingUnderASmallLimit, Rule::ByteLimit),
        (KeepsTheOldTail, Rule::Bounds),
        (ForgetsVotes, Rule::Durable),
        (LosesTheLastSync, Rule::Durable),
        (TearsWrites, Rule::Whole),
        (ReordersWrites, Rule::Whole),
        (UnavailableBeforeTheLog, Rule::Compacted),
        (CompactedAfterTheLog, Rule::Unavailable),
        (ForgetsTheTermBeforeTheLog, Rule::Terms),
        (KeepsTheLogUnderASnapshot, Rule::Bounds),
        (GivesOldSnapshots, Rule::NoSnapshot),
        (HidesItsSnapshot, Rule::ConfState),
        (CompactsTooMuch, Rule::Compaction),
        (BeginsOneLate, Rule::Entries),
        (TakesEmptyCommandsForTermStarts, Rule::Entries),
        (ForgetsToCatchUp, Rule::HardState),
        (RefusesLargeEntries, Rule::Accepts),
        (FetchesReplacedEntries, Rule::Entries),
        (BringsBackTruncatedEntries, Rule::Durable),
        (BringsBackOverwrittenEntries, Rule::Durable),
        (BringsBackOverwrittenEntriesLater, Rule::Durable),
        (BringsBackEntriesAfterASnapshot, Rule::Durable),
        (FetchesForever, Rule::Entries),
    ];
    for (fault, rule) in faults {
        let result = check(|conf_state: &ConfState| Ok(Wrong::new(conf_state, Some(fault))));
        let failure = result.expect_err(&format!("{fault:?} passes"));
        assert_eq!(failure.rule(), rule, "{fault:?}: {failure}");
        let text = failure.to_string();
        assert!(text.starts_with(&rule.to_string()) && text.contains("expected: "), "{text}");
    }
}
