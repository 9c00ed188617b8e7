//! The work of a node that can block, and its results.

use std::fmt;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use raft_disk::internal::{SetAside, Space, Verifier};
use raft_disk::snapshot::{SnapshotError, SnapshotReader, SnapshotReceiver};
use raft_disk::{DiskError, GroupId, SnapshotStore, Uid};
use raft_proto::{NodeId, Snapshot};

use super::error::{caught, lacks_space};
use super::files::log_queue::LogWritten;
use crate::applier::{DigestJob, SnapshotJob};
use crate::fatal::Fatal;

/// Work that can block, because it uses the disk or your state machine. [Run](Job::run) each job once, on any
/// thread. The jobs that are outstanding at one time may run in any order, or in parallel.
#[must_use = "the node waits until you run the job, and pass it the result"]
pub struct Job {
    kind: JobKind,
    pub(crate) group: GroupId,
    /// The process of the node that waits for the result.
    pub(super) process: Uid,
    work: Work,
    /// Keeps the data directory locked until `work` has run or is dropped.
    pub(super) lock: Option<SnapshotStore>,
}

type Work = Box<dyn FnOnce(&mut dyn Pace) -> JobOutcome + Send>;

/// The purpose of a [`Job`], by which you can choose its thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobKind {
    /// Writes and syncs the log. Clients wait for this.
    Log,
    /// Calls a state machine, usually to apply commands. Clients wait for this.
    Apply,
    /// Writes a whole state to a file.
    Snapshot,
    /// Hashes a whole state.
    Digest,
    /// Reads or stores a snapshot that one node sends to another.
    Transfer,
    /// Verifies a part of the files, or stores a small one.
    Upkeep,
    /// Drops a frozen state that is no longer needed.
    Cleanup,
}

/// The result of a [`Job`], for [`Input::Done`](super::Input::Done).
#[must_use = "the node waits until you pass it this result"]
pub struct Done {
    pub(super) process: Uid,
    pub(super) group: GroupId,
    pub(crate) outcome: JobOutcome,
}

pub(crate) enum JobOutcome {
    Written(LogWritten),
    Applied,
    Snapshot(Result<Snapshot, SnapshotFailure>),
    Digest(io::Result<u64>),
    /// The verifier, and whether it has finished a pass.
    Verified(Box<Verifier>, bool),
    Manifest(Result<(), DiskError>, SetAside, Vec<Space>),
    ChunkRead {
        to: NodeId,
        transfer: u64,
        part: Result<Box<SnapshotPart>, SnapshotError>,
    },
    /// The file of a received snapshot, unless it is complete.
    ChunkStored(Result<Option<Box<SnapshotReceiver>>, SnapshotError>),
    Dropped,
    Failed(Fatal),
}

/// The reason why a snapshot wasn't made.
pub(crate) struct SnapshotFailure {
    pub(crate) reason: String,
    /// The size of the unfinished file, if the disk had no space for more.
    pub(crate) full_after: Option<u64>,
}

/// Some bytes of a snapshot, with its file and its description.
pub(crate) struct SnapshotPart {
    pub(super) file: SnapshotReader,
    pub(super) snapshot: Snapshot,
    pub(super) offset: u64,
    pub(super) bytes: Bytes,
}

/// Lets a runtime slow down or cancel the jobs that read a whole state.
#[doc(hidden)]
pub trait Pace {
    /// Writes a part of a snapshot.
    fn write(&mut self, to: &mut dyn Write, bytes: &[u8]) -> io::Result<usize> {
        to.write(bytes)
    }

    fn is_cancelled(&self) -> bool {
        false
    }
}

impl Pace for () {}

struct Paced<'a> {
    pace: &'a mut dyn Pace,
    to: &'a mut dyn Write,
    is_pressing: &'a AtomicBool,
    written: &'a mut u64,
}

impl Write for Paced<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let hurries = self.is_pressing.load(Ordering::Relaxed) && !self.pace.is_cancelled();
        let count = if hurries { self.to.write(bytes) } else { self.pace.write(self.to, bytes) }?;
        *self.written += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

impl Job {
    /// Returns the purpose of the job.
    pub fn kind(&self) -> JobKind {
        self.kind
    }

    /// Does the work, and blocks meanwhile. Errors and panics are part of the result.
    pub fn run(self) -> Done {
        self.run_paced(&mut ())
    }

    #[doc(hidden)]
    pub fn run_paced(self, pace: &mut dyn Pace) -> Done {
        let Job { group, process, work, lock, .. } = self;
        let outcome = caught(|| Ok(work(pace))).unwrap_or_else(|why| JobOutcome::Failed(Fatal::other(why)));
        drop(lock);
        Done { process, group, outcome }
    }

    pub(super) fn new(
        kind: JobKind,
        group: GroupId,
        work: impl FnOnce(&mut dyn Pace) -> JobOutcome + Send + 'static,
    ) -> Job {
        Job { kind, group, process: Uid(0), work: Box::new(work), lock: None }
    }

    pub(super) fn snapshot(
        group: GroupId,
        job: SnapshotJob,
        store: SnapshotStore,
        is_pressing: Arc<AtomicBool>,
    ) -> Job {
        Job::new(JobKind::Snapshot, group, move |pace| {
            let (mut written, mut is_full) = (0, false);
            let make = || -> Result<Snapshot, SnapshotError> {
                let mut file = store.create(job.metadata, job.book.encode())?;
                (job.write)(&mut Paced {
                    pace,
                    to: &mut file,
                    is_pressing: &is_pressing,
                    written: &mut written,
                })?;
                file.finish()
            };
            let made = caught(|| {
                make().inspect_err(|error| is_full = lacks_space(error)).map_err(|error| error.to_string())
            });
            let full_after = is_full.then_some(written);
            JobOutcome::Snapshot(made.map_err(|reason| SnapshotFailure { reason, full_after }))
        })
    }

    pub(super) fn digest(group: GroupId, job: DigestJob) -> Job {
        Job::new(JobKind::Digest, group, |pace| {
            let hash = caught(|| job.run(|| pace.is_cancelled()).map_err(|error| error.to_string()));
            JobOutcome::Digest(hash.map_err(io::Error::other))
        })
    }

    /// Drops frozen states, which runs the service's code.
    pub(super) fn cleanup(group: GroupId, unused: Vec<SnapshotJob>) -> Job {
        Job::new(JobKind::Cleanup, group, |_| {
            drop(unused);
            JobOutcome::Dropped
        })
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job").field("kind", &self.kind).field("group", &self.group).finish_non_exhaustive()
    }
}

impl fmt::Debug for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Done").field("group", &self.group).finish_non_exhaustive()
    }
}
