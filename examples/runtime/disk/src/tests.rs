//! Tests the data directory. [`model`] makes random histories, [`harm`] damages files, and [`recorded`] is a
//! disk that fails and loses power.

mod blocking;
mod bootstrap;
mod checkpoints;
mod crash;
mod damage;
mod faults;
mod harm;
mod merging;
mod model;
mod recorded;
mod records;
mod refusals;
#[cfg(windows)]
mod scanner;
mod snapshots;
mod writes;

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;

use bytes::Bytes;
use fastrand::Rng;
use raft_proto::{Entry, HardState, Index, LogPosition, NodeId, Snapshot, SnapshotMetadata, Term};
use tempfile::TempDir;

use super::fs::names;
use super::*;

/// The length at which the tests begin another file.
const FILE_BYTES: u64 = 3_000;

const OTHER: GroupId = GroupId(7);

fn id(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

/// Creates a directory, in memory if possible, because the tests sync thousands of times.
fn scratch() -> TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

fn identity() -> Identity {
    Identity { node: id(1), cluster: "test".to_owned() }
}

fn members() -> ConfState {
    ConfState::of_voters([1, 2, 3].map(id))
}

/// Returns small limits, so that the tests cover compaction, reads from disk, and several files.
fn options() -> Options {
    Options { log_file_bytes: FILE_BYTES, cache_bytes: 0, keep_entries: 4, ..Options::default() }
}

fn open(dir: &Path) -> Result<Disk, DiskError> {
    Disk::open(dir, &identity(), options())
}

fn bootstrap(dir: &Path) -> Result<(), DiskError> {
    Disk::bootstrap(dir, &identity(), members())
}

/// Creates the data directory of an initial voter.
fn bootstrapped() -> TempDir {
    let dir = scratch();
    bootstrap(dir.path()).unwrap();
    dir
}

/// Creates a data directory, and writes these batches one by one.
fn written(batches: &[WriteBatch]) -> (TempDir, Disk) {
    let dir = bootstrapped();
    let mut disk = open(dir.path()).unwrap();
    batches.chunks(1).for_each(|batch| disk.writer.write(batch, true).unwrap());
    (dir, disk)
}

fn index(index: u64) -> Index {
    Index::new(index)
}

fn at(term: u64, at: u64) -> LogPosition {
    LogPosition::new(Term::new(term), index(at))
}

/// Returns entries whose payloads contain their index and term.
fn entries(term: u64, indexes: impl IntoIterator<Item = u64>) -> Vec<Entry> {
    let data = |n: u64| Bytes::from(format!("{n} of {term} ").repeat(20));
    indexes.into_iter().map(|n| Entry::normal(Term::new(term), index(n), data(n))).collect()
}

fn hard_state(term: u64, commit: u64) -> HardState {
    HardState { term: Term::new(term), vote: Some(id(2)), commit: index(commit), catching_up: false }
}

fn voted(hard_state: HardState) -> WriteBatch {
    WriteBatch { hard_state: Some(hard_state), ..WriteBatch::default() }
}

fn appended(term: u64, indexes: impl IntoIterator<Item = u64>, commit: u64) -> WriteBatch {
    WriteBatch { entries: entries(term, indexes).into(), ..voted(hard_state(term, commit)) }
}

/// Returns a batch that appends these entries in term 1.
fn batch(range: std::ops::Range<u64>) -> WriteBatch {
    appended(1, range, 0)
}

/// Returns a part of a write that changes the first group.
fn first<'a>(state: &'a State, batches: &'a [&'a [Entry]]) -> Part<'a> {
    Part { group: GroupId::FIRST, state, batches }
}

fn metadata(at: LogPosition) -> SnapshotMetadata {
    SnapshotMetadata { conf_state: members(), index: at.index, term: at.term }
}

/// Creates a snapshot file with this state.
fn make_snapshot(store: &SnapshotStore, at: LogPosition, state: &[u8]) -> Snapshot {
    let mut file = store.create(metadata(at), Bytes::new()).unwrap();
    file.write_all(state).unwrap();
    file.finish().unwrap()
}

/// Takes a snapshot, and records it.
fn compact(disk: &mut Disk, group: GroupId, at: LogPosition) -> Snapshot {
    let snapshot = make_snapshot(&disk.snapshots.group(group), at, b"state");
    disk.writer.record_snapshot(group, &snapshot, None).unwrap();
    snapshot
}

fn read_all(log: &LogReader) -> Vec<Entry> {
    let mut all = Vec::new();
    log.entries(log.first_index()..log.last_index().next(), u64::MAX, &mut all).unwrap();
    all
}

/// Returns the log files, the oldest first.
fn log_files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    let numbered = paths.filter_map(|path| Some((names::number_of(path.file_name()?.to_str()?)?, path)));
    BTreeMap::from_iter(numbered).into_values().collect()
}
