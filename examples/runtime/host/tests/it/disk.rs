//! Nodes that can't restore their state say which file is to blame, and what to do.

use std::io::Write;
use std::path::Path;

use bytes::Bytes;
use raft_host::Settings;
use raft_host::disk::{Disk, DiskError, Identity, Options, SnapshotStore, WriteBatch};
use raft_proto::{ConfState, Entry, HardState, Index, LogPosition, NodeId, Snapshot, SnapshotMetadata, Term};

use crate::machines::InMemory;

fn node(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

pub(crate) fn identity() -> Identity {
    Identity { node: node(1), cluster: "1/a:1,2/b:2,3/c:3".to_owned() }
}

fn members() -> ConfState {
    ConfState::of_voters([node(1), node(2), node(3)])
}

fn create(dir: &Path) -> Result<Disk, DiskError> {
    Disk::bootstrap(dir, &identity(), members())?;
    Disk::open(dir, &identity(), Options::default())
}

pub(crate) fn appended(term: u64, range: std::ops::RangeInclusive<u64>, commit: u64) -> WriteBatch {
    let term = Term::new(term);
    let entries: Vec<_> =
        range.map(|at| Entry::normal(term, at.into(), Bytes::from(format!("{term}/{at}")))).collect();
    let hard_state = Some(HardState { term, commit: commit.into(), ..HardState::default() });
    WriteBatch { entries: entries.into(), hard_state, ..WriteBatch::default() }
}

pub(crate) fn at(term: u64, at: u64) -> LogPosition {
    LogPosition { term: Term::new(term), index: Index::new(at) }
}

/// Creates a snapshot file with this state.
pub(crate) fn make_snapshot(store: &SnapshotStore, at: LogPosition, state: &[u8]) -> Snapshot {
    let metadata = SnapshotMetadata { conf_state: members(), index: at.index, term: at.term };
    let mut writer = store.create(metadata, Bytes::new()).unwrap();
    writer.write_all(state).unwrap();
    writer.finish().unwrap()
}

/// Starts a node whose snapshot has this state, after `damage` was done to its file. Returns the error, with
/// `FILE` and `DIR` in place of the paths.
fn error_of(state: &[u8], damage: impl FnOnce(&Path)) -> String {
    let dir = tempfile::tempdir().unwrap();
    let mut settings = Settings::new(1, dir.path(), [(1, "127.0.0.1:0")]);
    settings.cluster = identity().cluster;
    settings.log = slog::Logger::root(slog::Discard, slog::o!());
    let mut disk = create(dir.path()).unwrap();
    let snapshot = make_snapshot(&disk.snapshots, at(1, 5), state);
    disk.writer.write(&[WriteBatch { snapshot: Some(snapshot), ..WriteBatch::default() }], true).unwrap();
    drop(disk);
    let names = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
    let file = names.into_iter().find(|path| path.to_str().unwrap().contains("snapshot-")).unwrap();
    damage(&file);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let error = runtime.block_on(settings.start(InMemory::default())).unwrap_err().to_string();
    error.replace(file.to_str().unwrap(), "FILE").replace(dir.path().to_str().unwrap(), "DIR")
}

#[test]
fn a_damaged_block_is_reported_like_other_damage() {
    let error = error_of(&[0; 300_000], |file| {
        let mut content = std::fs::read(file).unwrap();
        content[150_000] ^= 1;
        std::fs::write(file, content).unwrap();
    });
    let expected = "DIR is corrupt: the latest snapshot is unusable: the snapshot file is damaged: a chunk \
                    has a wrong checksum. Don't repair it by hand";
    assert!(error.starts_with(expected) && error.contains("Keep the files"), "{error}");
}

#[test]
fn an_intact_state_that_the_program_does_not_know_needs_another_version() {
    let expected =
        "this program can't restore FILE: unknown version 7; start the node with the version that wrote it";
    assert_eq!(error_of(&[7; 300_000], |_| {}), expected);
}
