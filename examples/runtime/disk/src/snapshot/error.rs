//! The errors of snapshot files.

use std::fmt;
use std::io;

/// The reason why a snapshot can't be made, read, sent or received.
#[derive(Debug)]
#[non_exhaustive]
pub enum SnapshotError {
    /// An operation of the operating system failed.
    Io(io::Error),
    /// The file doesn't exist. A later snapshot may have replaced it.
    Gone,
    /// The data isn't a valid descriptor, or contradicts the snapshot's metadata.
    BadDescriptor,
    /// The file is incomplete or doesn't match its descriptor.
    Damaged(&'static str),
    /// The file has a format version that this program doesn't support.
    UnknownVersion(u32),
    /// The file is intact, but the state machine can't read the state in it.
    State(io::Error),
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SnapshotError::Io(error) => write!(f, "snapshot file error: {error}"),
            SnapshotError::Gone => f.write_str("the snapshot file doesn't exist any more"),
            SnapshotError::BadDescriptor => f.write_str("invalid snapshot descriptor"),
            SnapshotError::Damaged(how) => write!(f, "the snapshot file is damaged: {how}"),
            SnapshotError::UnknownVersion(v) => {
                write!(f, "the snapshot file has the unsupported version {v}")
            }
            SnapshotError::State(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for SnapshotError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            SnapshotError::Io(error) | SnapshotError::State(error) => Some(error),
            _ => None,
        }
    }
}

impl From<io::Error> for SnapshotError {
    fn from(error: io::Error) -> SnapshotError {
        SnapshotError::Io(error)
    }
}
