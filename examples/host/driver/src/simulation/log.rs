//! A node's open data directory, and the writes that wait for it.

use std::collections::VecDeque;

use raft_proto::{Index, Snapshot};

use crate::disk::fs::system::simulated::{Fault, with_fault};
use crate::disk::{Disk, DiskError, Verifier};
use crate::driver::{DiskWrite, SyncTimes};
use crate::group::GroupId;

/// Work for the disk.
pub(super) enum Job {
    Write(DiskWrite),
    /// Record the node's own snapshot, and keep the entries after this index.
    Record(GroupId, Snapshot, Option<Index>),
}

/// The state of a host's disk thread.
pub(super) struct Log {
    pub(super) disk: Disk,
    /// `None` if the node doesn't heal its files.
    pub(super) verifier: Option<Verifier>,
    pub(super) sync_times: SyncTimes,
    pub(super) queued: VecDeque<Job>,
    /// The jobs that share the write in flight, and its duration.
    pub(super) current: Vec<Job>,
    pub(super) duration: u64,
    /// Set while the disk is full and its reserve is used up.
    pub(super) fault: Option<Fault>,
}

impl Log {
    pub(super) fn new(mut disk: Disk, heals: bool) -> Log {
        let verifier = heals.then(|| disk.writer.verifier());
        let (sync_times, queued, current) = Default::default();
        Log { disk, verifier, sync_times, queued, current, duration: 0, fault: None }
    }

    /// Begins the next write, unless one is in flight or no job waits. Returns whether it did. A job with a
    /// snapshot has a write of its own.
    pub(super) fn begin(&mut self) -> bool {
        if !self.current.is_empty() || self.queued.is_empty() {
            return false;
        }
        let is_plain = |job: &&Job| matches!(job, Job::Write(write) if write.batch.snapshot.is_none());
        let count = self.queued.iter().take_while(is_plain).count().max(1);
        self.current.extend(self.queued.drain(..count));
        true
    }

    /// Returns whether the write in flight needs a sync.
    pub(super) fn syncs(&self) -> bool {
        self.current.iter().any(|job| !matches!(job, Job::Write(DiskWrite { sync: false, .. })))
    }

    /// Performs the write in flight.
    pub(super) fn perform(&mut self) -> Result<(), DiskError> {
        let (sync, writer, mut batches) = (self.syncs(), &mut self.disk.writer, Vec::new());
        with_fault(self.fault, || {
            for job in &self.current {
                match job {
                    Job::Write(write) if write.batch.is_empty() => {}
                    Job::Write(write) => batches.push(write.batch.clone()),
                    Job::Record(group, snapshot, kept) => writer.record_snapshot(*group, snapshot, *kept)?,
                }
            }
            writer.write(&batches, sync)
        })
    }

    /// Ends during one of the syncs of the write in flight, or after them.
    pub(super) fn crash(mut self, syncs: u8) {
        self.fault = self.fault.or(Some(Fault::EndsAtSync(syncs)));
        // No process is left to see the result.
        let _ = self.perform();
        with_fault(Some(Fault::Ended), || drop(self));
    }
}
