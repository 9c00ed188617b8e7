//! Tests of the log: its parts are compared with plain lists, the whole log with a model of the disk.

#![allow(clippy::arithmetic_side_effects)]

mod append;
mod apply_window;
mod conflict;
mod faults;
mod ledger;
mod model;
mod reading;
mod start;
mod tail;

use std::vec::Vec;

use bytes::Bytes;
use raft_proto::{ConfState, Entry, HardState, Index, LogPosition, NodeId, Snapshot, SnapshotMetadata, Term};

use super::RaftLog;
use crate::config::Config;
use crate::storage::{MemoryStorage, Storage};

fn id(n: u64) -> NodeId {
    NodeId::new(n).unwrap()
}

fn at(index: u64) -> Index {
    Index::new(index)
}

fn position(term: u64, index: u64) -> LogPosition {
    LogPosition::new(Term::new(term), at(index))
}

fn entry(term: u64, index: u64) -> Entry {
    Entry::normal(Term::new(term), at(index), Bytes::new())
}

/// Returns entries of these terms, which start after the index `before`.
fn entries_after(before: u64, terms: &[u64]) -> Vec<Entry> {
    terms.iter().zip(before + 1..).map(|(term, index)| entry(*term, index)).collect()
}

/// Returns the terms and indexes of these entries.
fn named<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> Vec<(u64, u64)> {
    entries.into_iter().map(|entry| (entry.term.get(), entry.index.get())).collect()
}

fn snapshot(term: u64, index: u64) -> Snapshot {
    let conf_state = ConfState::of_voters([id(1)]);
    let metadata = SnapshotMetadata { conf_state, index: at(index), term: Term::new(term) };
    Snapshot { metadata, data: Bytes::new() }
}

/// Returns a storage that was compacted up to `before` and holds entries of these terms after it.
fn stored(before: LogPosition, terms: &[u64]) -> MemoryStorage {
    let mut storage = MemoryStorage::new_cluster([id(1)]);
    if before != LogPosition::ZERO {
        storage.apply_snapshot(snapshot(before.term.get(), before.index.get())).unwrap();
    }
    storage.append(&entries_after(before.index.get(), terms).into()).unwrap();
    storage
}

/// Opens the log in this storage, in a higher term than all its entries.
fn open<S: Storage>(storage: S, config: &Config, commit: u64) -> RaftLog<S> {
    let hard_state = HardState { term: Term::new(1000), vote: None, commit: at(commit), catching_up: false };
    let applied = storage.first_index().unwrap().prev();
    RaftLog::new(storage, config, &crate::InitialState { hard_state, ..Default::default() }, applied).unwrap()
}

fn config() -> Config {
    Config::new(id(1), 0)
}

/// Returns a log in which the first entries are stored and the last ones aren't.
fn log_of(stored_terms: &[u64], unstable_terms: &[u64]) -> RaftLog<MemoryStorage> {
    let mut log = open(stored(LogPosition::ZERO, stored_terms), &config(), 0);
    let last = log.last();
    log.append(last, entries_after(last.index.get(), unstable_terms));
    log
}

/// Reads the whole log.
fn all_of<S: Storage>(log: &RaftLog<S>) -> Vec<Entry> {
    let mut entries = Vec::new();
    entries_from(log, log.first_index().unwrap(), u64::MAX, &mut entries).unwrap();
    entries
}

/// Reads the entries from `first` on.
fn entries_from<S: Storage>(
    log: &RaftLog<S>,
    first: Index,
    max_bytes: u64,
    into: &mut Vec<Entry>,
) -> Result<(), crate::storage::StorageError> {
    into.extend(log.read(first..log.last().index.next(), max_bytes)?);
    Ok(())
}
