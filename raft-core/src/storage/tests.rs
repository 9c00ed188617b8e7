//! Checks that `MemoryStorage` honours the contract of `Storage`, by comparing it with a map of entries.

#![allow(clippy::arithmetic_side_effects)]

use std::boxed::Box;
use std::collections::BTreeMap;
use std::error::Error as _;
use std::string::ToString;
use std::sync::Arc;
use std::vec;
use std::vec::Vec;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use raft_proto::{
    ConfState, Entries, Entry, HardState, Index, LogPosition, NodeId, Snapshot, SnapshotMetadata, Term,
};

use super::{Inconsistency, MemoryStorage, Storage, StorageError};
use crate::config::Config;
use crate::raw_node::RawNode;

fn id(n: u64) -> NodeId {
    NodeId::new(n).unwrap()
}

fn at(index: u64) -> Index {
    Index::new(index)
}

fn entry(term: u64, index: u64, size: usize) -> Entry {
    Entry::normal(Term::new(term), at(index), Bytes::from(vec![1; size]))
}

fn snapshot(term: u64, index: u64) -> Snapshot {
    let conf_state = ConfState::of_voters([id(1), id(index + 1)]);
    let metadata = SnapshotMetadata { conf_state, index: at(index), term: Term::new(term) };
    Snapshot { metadata, data: Bytes::from_static(b"state") }
}

/// Returns a storage with the entries 1 to 6.
fn six() -> MemoryStorage {
    let mut storage = MemoryStorage::new_cluster([id(1)]);
    storage.append(&(1..=6).map(|index| entry(index, index, 10)).collect()).unwrap();
    storage
}

fn read(storage: &MemoryStorage, from: u64, to: u64, max_bytes: u64) -> Vec<u64> {
    let entries = storage.entries(at(from)..at(to), max_bytes).unwrap();
    entries.iter().map(|entry| entry.index.get()).collect()
}

fn bounds(storage: &MemoryStorage) -> (u64, u64) {
    (storage.first_index().unwrap().get(), storage.last_index().unwrap().get())
}

#[test]
fn large_batches_are_shared() {
    let batch =
        |indexes: std::ops::RangeInclusive<u64>| indexes.map(|index| entry(1, index, 1)).collect::<Entries>();
    let (small, large) = (batch(1..=3), batch(4..=67));
    let mut storage = MemoryStorage::new_cluster([id(1)]);
    for entries in [&small, &large, &batch(68..=70)] {
        storage.append(entries).unwrap();
    }
    // A small batch is copied together with the entries that follow it, up to the end of a batch.
    assert_eq!(read(&storage, 2, 71, u64::MAX), (2..=67).collect::<Vec<_>>());
    let given = storage.entries(at(4)..at(71), u64::MAX).unwrap();
    assert_eq!(given.as_ptr(), large.as_ptr());
    assert_eq!(given.len(), 64);
    assert_eq!(read(&storage, 68, 71, u64::MAX), [68, 69, 70]);
    // If the limit or the range ends within a batch, a part of that batch is shared.
    let two = large[..2].iter().map(Entry::encoded_len).sum();
    assert_eq!(storage.entries(at(4)..at(71), two).unwrap().as_ptr(), large.as_ptr());
    assert_eq!(storage.entries(at(1)..at(3), u64::MAX).unwrap().as_ptr(), small.as_ptr());
}

#[test]
fn a_batch_is_copied_when_more_than_half_of_it_is_compacted() {
    let batch: Entries = (1..=10).map(|index| entry(1, index, 1)).collect();
    let mut storage = MemoryStorage::new_cluster([id(1)]);
    storage.append(&batch).unwrap();
    let holds = |storage: &MemoryStorage, index: u64| {
        let given = storage.entries(at(index)..at(11), u64::MAX).unwrap();
        batch.as_ptr_range().contains(&given.as_ptr())
    };
    storage.compact(at(5)).unwrap();
    assert!(holds(&storage, 6));
    storage.compact(at(6)).unwrap();
    assert!(!holds(&storage, 7));
    assert_eq!(read(&storage, 7, 11, u64::MAX), [7, 8, 9, 10]);
    assert_eq!(bounds(&storage), (7, 10));
}

#[test]
fn an_empty_range_has_no_entries() {
    let storage = six();
    assert!(read(&storage, 3, 3, 100).is_empty());
    let backwards = std::ops::Range { start: at(5), end: at(2) };
    assert!(storage.entries(backwards, 100).unwrap().is_empty());
}

#[test]
fn compacted_and_missing_entries_have_different_errors() {
    let mut storage = six();
    storage.compact(at(3)).unwrap();
    assert_eq!(bounds(&storage), (4, 6));
    assert!(matches!(storage.term(at(2)), Err(StorageError::Compacted)));
    assert_eq!(storage.term(at(3)).unwrap(), Term::new(3), "the snapshot contains this term");
    assert!(matches!(storage.term(at(7)), Err(StorageError::Unavailable)));
    let entries = |from, to| storage.entries(at(from)..at(to), 100);
    assert!(matches!(entries(3, 5), Err(StorageError::Compacted)));
    assert!(matches!(entries(4, 8), Err(StorageError::Unavailable)));
    assert!(matches!(entries(4, u64::MAX), Err(StorageError::Unavailable)));
    assert!(entries(4, 7).is_ok());
    assert!(matches!(storage.compact(at(3)), Err(StorageError::Compacted)));
    assert!(matches!(storage.compact(at(1)), Err(StorageError::Compacted)));
    assert!(matches!(storage.compact(at(7)), Err(StorageError::Unavailable)));
    storage.compact(at(6)).unwrap();
    assert_eq!(bounds(&storage), (7, 6));
}

#[test]
fn an_append_that_leaves_a_gap_fails() {
    let mut storage = six();
    assert!(matches!(storage.append(&[entry(6, 8, 1)].into()), Err(StorageError::Unavailable)));
    assert_eq!(bounds(&storage), (1, 6));
    storage.append(&[].into()).unwrap();
    assert_eq!(bounds(&storage), (1, 6));
}

#[test]
fn a_snapshot_replaces_the_log_and_the_configuration() {
    let mut storage = six();
    storage.set_hard_state(HardState { commit: at(2), ..HardState::default() });
    storage.apply_snapshot(snapshot(7, 9)).unwrap();
    assert_eq!(bounds(&storage), (10, 9));
    assert_eq!(storage.term(at(9)).unwrap(), Term::new(7));
    let initial = storage.initial_state().unwrap();
    assert_eq!(initial.conf_state, ConfState::of_voters([id(1), id(10)]));
    assert_eq!(
        initial.hard_state.commit,
        at(9),
        "after a crash, the commit index must not be before the start of the log"
    );
    storage.apply_snapshot(snapshot(7, 9)).unwrap(); // a requested snapshot may equal the stored one
    assert!(matches!(storage.apply_snapshot(snapshot(7, 8)), Err(StorageError::Compacted)));
    assert_eq!(storage.snapshot(at(9), id(2)).unwrap(), snapshot(7, 9));
}

#[test]
fn only_a_recent_snapshot_is_returned() {
    let mut storage = six();
    let temporarily = |result| matches!(result, Err(StorageError::SnapshotTemporarilyUnavailable));
    assert!(temporarily(storage.snapshot(at(0), id(2))), "there is no snapshot yet");
    storage.set_snapshot(snapshot(4, 4));
    assert_eq!(bounds(&storage), (1, 6), "the log doesn't change");
    assert_eq!(storage.snapshot(at(4), id(2)).unwrap(), snapshot(4, 4));
    assert_eq!(storage.snapshot(at(0), id(2)).unwrap(), snapshot(4, 4));
    assert!(temporarily(storage.snapshot(at(5), id(2))));
}

#[test]
fn each_error_has_its_own_text() {
    use core::error::Error;
    use std::collections::BTreeSet;

    let inconsistencies = [
        Inconsistency::NotContiguous,
        Inconsistency::MoreThanAsked,
        Inconsistency::NothingForRange,
        Inconsistency::TermsOutOfOrder,
        Inconsistency::LastBeforeFirst,
        Inconsistency::OutOfRange,
        Inconsistency::EmptySnapshot,
        Inconsistency::SnapshotConfState,
    ];
    let mut errors = Vec::from([
        StorageError::Compacted,
        StorageError::Unavailable,
        StorageError::Fetching,
        StorageError::SnapshotTemporarilyUnavailable,
    ]);
    errors.extend(inconsistencies.map(StorageError::Inconsistent));
    let texts: BTreeSet<_> = errors.iter().map(ToString::to_string).collect();
    assert_eq!(texts.len(), 12, "each error has its own text");
    assert!(errors.iter().all(|error| error.source().is_none()));
    let other = StorageError::Other("disk on fire".into());
    assert!(other.to_string().contains("disk on fire"));
    assert!(other.source().is_some());
}

// -- the model

/// A map of entries, and the position before the first one.
#[derive(Debug, Default)]
struct Model {
    before: LogPosition,
    entries: BTreeMap<u64, Entry>,
    snapshot: u64,
}

impl Model {
    fn last(&self) -> u64 {
        self.entries.keys().next_back().copied().unwrap_or(self.before.index.get())
    }

    fn check(&self, storage: &MemoryStorage, limit: u64) {
        let (first, last) = (self.before.index.get() + 1, self.last());
        assert_eq!(bounds(storage), (first, last));
        assert!(storage.all_entries().eq(self.entries.values()));
        for index in 0..last + 3 {
            match storage.term(at(index)) {
                Ok(term) if index + 1 == first => assert_eq!(term, self.before.term),
                Ok(term) => assert_eq!(term, self.entries[&index].term),
                Err(StorageError::Compacted) => assert!(index + 1 < first),
                Err(StorageError::Unavailable) => assert!(index > last),
                Err(other) => panic!("{other:?}"),
            }
            for end in index..last + 3 {
                match storage.entries(at(index)..at(end), limit) {
                    Ok(given) => {
                        assert!(index >= first && end <= last + 1);
                        let all: Vec<&Entry> =
                            self.entries.range(index..end).map(|(_, entry)| entry).collect();
                        let fits = |count: &usize| {
                            all[..*count].iter().map(|entry| entry.encoded_len()).sum::<u64>() <= limit
                        };
                        let count = (0..=all.len()).filter(fits).max().unwrap().max(all.len().min(1));
                        assert!(given.iter().eq(all[..count].iter().copied()));
                    }
                    Err(StorageError::Compacted) => assert!(index < first),
                    Err(StorageError::Unavailable) => assert!(end > last + 1),
                    Err(other) => panic!("{other:?}"),
                }
            }
        }
    }
}

#[derive(Clone, Debug)]
enum Event {
    Append { first: u64, sizes: Vec<usize> },
    Compact(u64),
    Snapshot(u64),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        5 => (1_u64..12, vec(0_usize..20, 0..5)).prop_map(|(first, sizes)| Event::Append { first, sizes }),
        2 => (0_u64..12).prop_map(Event::Compact),
        1 => (1_u64..12).prop_map(Event::Snapshot),
    ]
}

proptest! {
    #[test]
    fn random_operations_match_a_map(limit in 0_u64..120, events in vec(event(), 0..15)) {
        let mut storage = MemoryStorage::new_cluster([id(1)]);
        let mut model = Model::default();
        for (event, term) in events.into_iter().zip(1..) {
            match event {
                Event::Append { first, sizes } => {
                    let entries: Vec<Entry> =
                        sizes.iter().zip(first..).map(|(size, index)| entry(term, index, *size)).collect();
                    let kept: Vec<&Entry> =
                        entries.iter().filter(|entry| entry.index > model.before.index).collect();
                    let gap = kept.first().is_some_and(|entry| entry.index.get() > model.last() + 1);
                    prop_assert_eq!(storage.append(&entries.clone().into()).is_err(), gap);
                    if let (Some(first), false) = (kept.first(), gap) {
                        model.entries.retain(|index, _| *index < first.index.get());
                        model.entries.extend(kept.iter().map(|entry| (entry.index.get(), Entry::clone(entry))));
                    }
                }
                Event::Compact(index) => {
                    let there = model.entries.get(&index).map(Entry::position);
                    prop_assert_eq!(storage.compact(at(index)).is_ok(), there.is_some());
                    if let Some(position) = there {
                        model.before = position;
                        model.entries.retain(|other, _| *other > index);
                    }
                }
                Event::Snapshot(index) => {
                    let fits = index > 0 && index >= model.snapshot;
                    prop_assert_eq!(storage.apply_snapshot(snapshot(term, index)).is_ok(), fits);
                    if fits {
                        let before = LogPosition::new(Term::new(term), at(index));
                        model = Model { before, entries: BTreeMap::new(), snapshot: index };
                    }
                }
            }
            model.check(&storage, limit);
        }
    }
}

#[test]
fn pointers_to_a_storage_are_storages() {
    fn starts(storage: impl Storage) {
        let node =
            RawNode::builder(Config::new(id(1), 0)).applied(snapshot(3, 3).metadata).start(storage).unwrap();
        assert_eq!((node.inspect().last_index(), node.term()), (at(6), Term::new(6)));
        let storage = node.storage();
        assert_eq!(storage.first_index().unwrap(), at(1));
        assert_eq!(storage.entries(at(2)..at(4), u64::MAX).unwrap().len(), 2);
        assert_eq!(storage.snapshot(at(1), id(1)).unwrap(), snapshot(3, 3));
    }
    let mut storage = six();
    storage.set_hard_state(HardState { term: Term::new(6), ..HardState::default() });
    storage.set_snapshot(snapshot(3, 3));
    starts(&storage);
    starts(&storage as &dyn Storage);
    starts(Arc::new(storage.clone()));
    starts(Arc::new(storage.clone()) as Arc<dyn Storage + Send + Sync>);
    starts(Box::new(storage) as Box<dyn Storage>);
}

#[test]
fn any_error_can_be_wrapped() {
    let error = StorageError::other(std::io::Error::other("checksum mismatch"));
    assert_eq!(error.to_string(), "the storage failed: checksum mismatch");
    assert!(error.source().is_some_and(|source| source.is::<std::io::Error>()));
    assert!(matches!(StorageError::other("a text"), StorageError::Other(_)));
}
