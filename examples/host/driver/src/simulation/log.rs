//! A node's simulated data directory: its log and its latest snapshot.

use std::collections::VecDeque;
use std::io::{self, Cursor};

use bytes::{Buf, BufMut};
use raft_core::{MemoryStorage, Storage, StorageError};
use raft_proto::{HardState, Index, NodeId, Snapshot};

use crate::address_book::AddressBook;
use crate::applier::{SnapshotJob, StoredSnapshot};
use crate::driver::DiskWrite;

/// Work for the disk.
pub(super) enum Job {
    Write(DiskWrite),
    /// Record the node's own snapshot, and discard the log up to this index.
    Record(Snapshot, Index),
}

/// The writes in flight to a [`MemoryStorage`], which the driver owns while the node runs.
#[derive(Default)]
pub(super) struct Disk {
    /// The unfinished jobs, in order.
    pub(super) jobs: VecDeque<Job>,
    /// The commit index at the last flush. A later one is only in memory.
    flushed_commit: Index,
}

impl Disk {
    /// Changes the log as [`LogWriter`](crate::disk::LogWriter) does.
    pub(super) fn perform(&mut self, log: &mut MemoryStorage, job: &Job) -> Result<(), StorageError> {
        let mut is_flushed = true;
        match job {
            Job::Write(DiskWrite { batch, sync, .. }) => {
                batch.snapshot.iter().try_for_each(|snapshot| log.apply_snapshot(snapshot.clone()))?;
                batch.entries.batches().try_for_each(|entries| log.append(entries))?;
                batch.hard_state.into_iter().for_each(|state| log.set_hard_state(state));
                is_flushed = *sync;
            }
            // A received snapshot has overtaken it.
            Job::Record(snapshot, _) if snapshot.metadata.index < snapshot_index(log) => return Ok(()),
            Job::Record(snapshot, cut) => {
                log.set_conf_state(snapshot.metadata.conf_state.clone());
                log.set_snapshot(snapshot.clone());
                if *cut >= log.first_index()? {
                    log.compact(*cut)?;
                }
            }
        }
        let commit = log.hard_state().commit.max(snapshot_index(log));
        log.set_hard_state(HardState { commit, ..log.hard_state() });
        if is_flushed {
            self.flushed_commit = commit;
        }
        Ok(())
    }

    /// Finishes the first few jobs, and loses the others and a commit index that wasn't flushed.
    pub(super) fn crash(&mut self, log: &mut MemoryStorage, finished: usize) -> Result<(), StorageError> {
        std::mem::take(&mut self.jobs).iter().take(finished).try_for_each(|job| self.perform(log, job))?;
        log.set_hard_state(HardState { commit: self.flushed_commit, ..log.hard_state() });
        Ok(())
    }
}

/// Returns the latest snapshot.
pub(super) fn latest_snapshot(log: &MemoryStorage) -> Option<Snapshot> {
    log.snapshot(Index::ZERO, NodeId::new(1)?).ok()
}

fn snapshot_index(log: &MemoryStorage) -> Index {
    latest_snapshot(log).map_or(Index::ZERO, |snapshot| snapshot.metadata.index)
}

/// Runs a job. The snapshot's data is the length of the address book, the book, and the state.
pub(super) fn write_snapshot(SnapshotJob { metadata, book, write }: SnapshotJob) -> io::Result<Snapshot> {
    let (book, mut data) = (book.encode(), Vec::new());
    data.put_u32(book.len() as u32);
    data.put(book);
    write(&mut data)?;
    Ok(Snapshot { metadata, data: data.into() })
}

/// Opens a snapshot of [`write_snapshot`].
pub(super) fn open_snapshot(snapshot: &Snapshot) -> StoredSnapshot {
    let mut data = snapshot.data.clone();
    let len = data.try_get_u32().map_or(0, |len| len as usize);
    let book = AddressBook::decode(&data.split_to(len.min(data.len())));
    StoredSnapshot::new(snapshot.metadata.clone(), book, Cursor::new(data))
}
