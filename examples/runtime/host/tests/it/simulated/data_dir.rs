//! Connects the data directory to the simulator, which writes to it and simulates crashes.

use std::fs;
use std::io::{Read as _, Write as _};
use std::path::Path;

use bytes::Bytes;
use raft_core::{ConfState, Index, NodeId, Ready, Snapshot};
use raft_host::GroupId;
use raft_host::disk::snapshot::SnapshotDescriptor;
use raft_host::disk::{Disk, Identity, LogReader, Options, WriteBatch};
use raft_sim::storage_suite::StorageUnderTest;
use tempfile::TempDir;

/// The number of bytes that a disk writes atomically.
const SECTOR: usize = 512;

/// An open data directory. A simulated crash copies its files as they are, and continues in the copy.
pub(crate) struct DataDir {
    disk: Disk,
    node: NodeId,
    dir: TempDir,
}

type Failed = Box<dyn std::error::Error>;

/// Creates an empty temporary directory, in memory if possible. Thousands of syncs to a real disk would be
/// slow, and the crashes are only simulated.
fn empty() -> Result<TempDir, Failed> {
    let in_memory = Path::new("/dev/shm");
    Ok(if in_memory.is_dir() { tempfile::tempdir_in(in_memory) } else { tempfile::tempdir() }?)
}

fn open(dir: &Path, node: NodeId) -> Result<Disk, Failed> {
    let identity = Identity { node, cluster: "simulated".to_owned() };
    // Small limits, so that the storage compacts its log and reads entries from disk.
    let options = Options {
        keep_entries: node.get() - 1,
        cache_bytes: 100,
        log_file_bytes: 4_000,
        // Each crash copies the reserve.
        reserve_bytes: 1,
    };
    Ok(Disk::open(dir, &identity, options)?)
}

impl DataDir {
    /// Creates the data directory of a new node, with these initial members.
    pub(crate) fn create(node: NodeId, bootstrap: &ConfState) -> Result<DataDir, Failed> {
        let dir = empty()?;
        let mut disk = open(dir.path(), node)?;
        disk.writer.bootstrap(bootstrap.clone())?;
        Ok(DataDir { disk, node, dir })
    }

    fn copied(&self) -> Result<TempDir, Failed> {
        let copied = empty()?;
        for file in fs::read_dir(&self.dir)? {
            let file = file?;
            // On Windows, a locked file can't be read.
            if file.file_name() != "LOCK" {
                fs::copy(file.path(), copied.path().join(file.file_name()))?;
            }
        }
        Ok(copied)
    }

    /// Opens `dir` and continues there.
    fn restart_in(&mut self, dir: TempDir) -> Result<(), Failed> {
        self.disk = open(dir.path(), self.node)?;
        self.dir = dir;
        Ok(())
    }
}

/// Returns the contents of a file after a power failure, which prevented the writing of random sectors.
fn torn(before: &[u8], after: &[u8], seed: u64) -> Vec<u8> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let most = [1, 8, 64][rng.usize(0..3)];
    let mut torn = vec![0; before.len().max(after.len())];
    for (number, sector) in torn.chunks_mut(SECTOR).enumerate() {
        let from = if rng.usize(0..=most) == 0 { before } else { after };
        let there = from.get(number * SECTOR..).unwrap_or_default();
        let len = there.len().min(sector.len());
        sector[..len].copy_from_slice(&there[..len]);
    }
    torn
}

impl StorageUnderTest for DataDir {
    type Storage = LogReader;
    type Error = Failed;

    fn storage(&self) -> &LogReader {
        &self.disk.reader
    }

    fn write(&mut self, ready: &Ready) -> Result<(), Failed> {
        let batch = WriteBatch {
            group: GroupId::FIRST,
            snapshot: ready.snapshot.clone(),
            entries: ready.entries.clone(),
            hard_state: ready.hard_state,
        };
        Ok(self.disk.writer.write(&[batch], ready.must_sync)?)
    }

    fn sync(&mut self) -> Result<(), Failed> {
        Ok(self.disk.writer.write(&[], true)?)
    }

    fn crash(&mut self) -> Result<(), Failed> {
        let copied = self.copied()?;
        self.restart_in(copied)
    }

    /// A write changes one log file, or creates one. Any subset of the changed sectors may have reached the
    /// disk, while a new file is there completely or not at all.
    fn crash_while_writing(&mut self, ready: &Ready) -> Result<(), Failed> {
        let copied = self.copied()?;
        self.write(ready)?;
        for file in fs::read_dir(self.dir.path())? {
            let name = file?.file_name();
            if !name.to_string_lossy().starts_with("log-") {
                continue;
            }
            let after = fs::read(self.dir.path().join(&name))?;
            match fs::read(copied.path().join(&name)) {
                Ok(before) if before != after => {
                    fs::write(copied.path().join(&name), torn(&before, &after, ready.number))?;
                }
                Err(_) if ready.number.is_multiple_of(2) => {
                    fs::write(copied.path().join(&name), after)?;
                }
                _ => {}
            }
        }
        self.restart_in(copied)
    }

    fn receive_snapshot(&mut self, snapshot: Snapshot) -> Result<Snapshot, Failed> {
        let mut writer = self.disk.snapshots.create(snapshot.metadata, Bytes::new())?;
        writer.write_all(&snapshot.data)?;
        Ok(writer.finish()?)
    }

    fn snapshot_state(&self, snapshot: &Snapshot) -> Result<Bytes, Failed> {
        let descriptor = SnapshotDescriptor::of(snapshot)?;
        let mut state = Vec::new();
        self.disk.snapshots.open(&descriptor)?.read_to_end(&mut state)?;
        Ok(state.into())
    }

    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), Failed> {
        Ok(self.disk.writer.record_snapshot(GroupId::FIRST, snapshot, None)?)
    }

    fn compact(&mut self, _: Index) -> Result<(), Failed> {
        Ok(())
    }
}
