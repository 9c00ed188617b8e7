//! Tests the data directory: against a model, with crashes and with corrupt files.

mod crash;
mod damage;
mod model;
mod refusals;
mod restore;
mod snapshots;

use std::io::Write;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use raft_core::Storage;
use raft_host::GroupId;
use raft_host::disk::{Disk, DiskError, Identity, Options, SnapshotStore, WriteBatch};
use raft_proto::{ConfState, Entry, HardState, Index, LogPosition, NodeId, Snapshot, SnapshotMetadata, Term};

fn node(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

pub(crate) fn identity() -> Identity {
    Identity { node: node(1), cluster: "1/a:1,2/b:2,3/c:3".to_owned() }
}

fn members() -> ConfState {
    ConfState::of_voters([node(1), node(2), node(3)])
}

fn options() -> Options {
    // Small limits, so that the tests also cover compaction, reads from disk, and several files.
    Options {
        bootstrap: members(),
        keep_entries: 4,
        cache_bytes: 200,
        log_file_bytes: 2_000,
        ..Options::default()
    }
}

pub(crate) fn open(dir: &Path) -> Result<Disk, DiskError> {
    Disk::open(dir, &identity(), options())
}

fn index(index: u64) -> Index {
    Index::new(index)
}

/// An entry whose payload contains its term and index.
fn entry(term: u64, at: u64) -> Entry {
    let data = format!("{term}/{at} {}", "x".repeat((at % 40) as usize));
    Entry::normal(Term::new(term), index(at), Bytes::from(data))
}

fn entries(term: u64, range: std::ops::RangeInclusive<u64>) -> Vec<Entry> {
    range.map(|at| entry(term, at)).collect()
}

fn hard_state(term: u64, commit: u64) -> HardState {
    HardState { term: Term::new(term), vote: NodeId::new(2), commit: index(commit), catching_up: false }
}

pub(crate) fn appended(term: u64, range: std::ops::RangeInclusive<u64>, commit: u64) -> WriteBatch {
    let entries = entries(term, range);
    WriteBatch {
        entries: entries.into(),
        hard_state: Some(hard_state(term, commit)),
        ..WriteBatch::default()
    }
}

fn metadata(at: LogPosition) -> SnapshotMetadata {
    SnapshotMetadata { conf_state: members(), index: at.index, term: at.term }
}

pub(crate) fn at(term: u64, at: u64) -> LogPosition {
    LogPosition { term: Term::new(term), index: index(at) }
}

/// Creates a snapshot file with this state.
pub(crate) fn make_snapshot(store: &SnapshotStore, at: LogPosition, state: &[u8]) -> Snapshot {
    let mut writer = store.create(metadata(at), Bytes::new()).unwrap();
    writer.write_all(state).unwrap();
    writer.finish().unwrap()
}

/// Returns the log files, the oldest first.
fn log_files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    let number = |path: PathBuf| {
        let number = path.file_name()?.to_str()?.strip_prefix("log-")?.parse::<u64>().ok()?;
        Some((number, path))
    };
    let mut files: Vec<_> = paths.filter_map(number).collect();
    files.sort();
    files.into_iter().map(|(_, path)| path).collect()
}

/// Reads the whole log.
fn read_all(disk: &Disk) -> Vec<Entry> {
    let mut all = Vec::new();
    let (first, last) = (disk.reader.first_index(), disk.reader.last_index());
    disk.reader.entries(first..last.next(), u64::MAX, &mut all).unwrap();
    all
}
