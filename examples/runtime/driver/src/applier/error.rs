//! The reasons why a group can't start.

use std::{fmt, io};

use raft_disk::DiskError;

use crate::fatal::Fatal;

/// The reason why a group can't start from its stored data.
#[derive(Debug)]
#[non_exhaustive]
pub(crate) enum OpenError {
    /// The data directory can't be used.
    Disk(DiskError),
    /// The core refuses its settings or the stored data.
    Core(raft_core::StartError),
    /// The state machine can't read the latest snapshot.
    Snapshot(io::Error),
    /// A machine on disk has data from elsewhere, which no repair may replace. The text says what to do.
    Occupied(&'static str),
    /// The files of a machine on disk can't be read, or don't belong to the log. The text says what to do.
    Files(String),
    /// The program is [older](Fatal::Outdated) than the data, which is intact.
    Outdated(Fatal),
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Disk(error) => error.fmt(f),
            OpenError::Outdated(error) => error.fmt(f),
            OpenError::Occupied(why) => f.write_str(why),
            OpenError::Core(error) => write!(f, "the node can't start: {error}"),
            OpenError::Snapshot(error) => write!(f, "can't restore the state machine: {error}"),
            OpenError::Files(why) => write!(f, "can't start the state machine: {why}"),
        }
    }
}

impl std::error::Error for OpenError {}
