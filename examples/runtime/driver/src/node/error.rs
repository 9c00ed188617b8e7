//! The reasons why a node can't start or continue.

use std::io::ErrorKind;
use std::panic::AssertUnwindSafe;
use std::{fmt, io};

use raft_disk::snapshot::SnapshotError;
use raft_disk::{DiskError, GroupId};

use crate::applier::{OpenError, describe_panic};

/// The reason why a node can't start.
#[non_exhaustive]
pub enum StartError {
    /// A setting is invalid.
    Options(String),
    /// A bootstrap is refused, because the data directory or a running member has a cluster already.
    HasCluster(String),
    /// The address can't be used.
    Listen(String, io::Error),
    /// The data directory can't be used.
    Disk(DiskError),
    /// The core refuses its settings or the stored data.
    Core(raft_core::StartError),
    /// The state machine can't be restored from its snapshot.
    Restore(String),
    /// The cluster uses a later version of commands than this program knows. The data is intact.
    Outdated(String),
    /// The files of a [`DurableMachine`](crate::DurableMachine) can't be read, or don't belong to the data
    /// directory.
    Machine(String),
    /// The data directory is marked for a repair, and the node has no peer to catch up from.
    NeedsRepair(String),
    /// A thread can't be started.
    Thread(io::Error),
    /// The group was deleted.
    Deleted(GroupId),
}

impl StartError {
    /// Returns whether the data directory is damaged, so that a [repair](crate::node#repair) would replace its files.
    pub fn is_damage(&self) -> bool {
        matches!(self, StartError::Disk(error) if error.is_damage())
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StartError::Options(why) | StartError::HasCluster(why) | StartError::Outdated(why) => {
                f.write_str(why)
            }
            StartError::Listen(addr, error) => write!(f, "can't listen on {addr}: {error}"),
            StartError::Disk(error) => error.fmt(f),
            StartError::Core(error) => write!(f, "the node can't start: {error}"),
            StartError::Restore(why) => write!(f, "can't restore the state machine: {why}"),
            StartError::Machine(why) => write!(f, "can't start the state machine: {why}"),
            StartError::NeedsRepair(why) => write!(f, "this node needs a repair: {why}"),
            StartError::Deleted(id) => write!(f, "group {id} was deleted: use another id for a new group"),
            StartError::Thread(error) => write!(f, "can't start a thread: {error}"),
        }
    }
}

/// Shows the message with its advice, because `main` prints its error in this form.
impl fmt::Debug for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for StartError {}

/// Returns the error for a group that can't start.
pub(super) fn not_opened(error: OpenError) -> StartError {
    match error {
        OpenError::Disk(error) => StartError::Disk(error),
        OpenError::Occupied(why) => StartError::Options(why.to_owned()),
        OpenError::Core(error) => StartError::Core(error),
        OpenError::Snapshot(error) => StartError::Restore(error.to_string()),
        OpenError::Outdated(error) => StartError::Outdated(error.to_string()),
        OpenError::Files(why) => StartError::Machine(why),
    }
}

/// Runs a part of the node. The state machine is the program's own code, so it may panic.
///
/// # Errors
/// Returns the reason if the part fails or panics.
pub fn caught<T>(run: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    std::panic::catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| Err(describe_panic(&*panic)))
}

/// Returns whether a snapshot has failed because a volume is full, or a quota is used up.
pub(super) fn lacks_space(error: &SnapshotError) -> bool {
    let SnapshotError::Io(error) = error else { return false };
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}
