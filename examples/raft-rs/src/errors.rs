//! The errors. Programs match on all their variants, so there can't be more.

use std::{error, fmt, io, mem};

/// The result of a call to a node or a storage.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why a call failed.
#[derive(Debug)]
pub enum Error {
    /// An IO error of the program. With the kind `InvalidData`, the node has refused a message or its stored
    /// data: the [inner error](io::Error::get_ref) says why. If the core has refused, that is a
    /// [`raft_core::StepError`], [`raft_core::StartError`] or [`raft_core::StorageError`].
    Io(io::Error),
    /// The storage failed.
    Store(StorageError),
    /// The message has a type that doesn't travel between nodes.
    StepLocalMsg,
    /// The message is a response from a node that isn't a member.
    StepPeerNotFound,
    /// The node can't take the proposal now. The log has the reason, at the level `debug`.
    ProposalDropped,
    /// A setting is invalid.
    ConfigInvalid(String),
    /// Encoding or decoding failed.
    CodecError(protobuf::ProtobufError),
    /// For programs' own use: a node is in a set already.
    Exists {
        /// The node.
        id: u64,
        /// The name of the set.
        set: &'static str,
    },
    /// For programs' own use: a node isn't in a set.
    NotExists {
        /// The node.
        id: u64,
        /// The name of the set.
        set: &'static str,
    },
    /// A membership change can't be applied.
    ConfChangeError(String),
    /// The node can't request a snapshot now.
    RequestSnapshotDropped,
}

/// The reason why a storage can't answer.
#[derive(Debug)]
pub enum StorageError {
    /// The entry was compacted away.
    Compacted,
    /// The log ends before the entry.
    Unavailable,
    /// The entries are being loaded. Call [`on_entries_fetched`](crate::RawNode::on_entries_fetched) later.
    LogTemporarilyUnavailable,
    /// The snapshot is older than the log.
    SnapshotOutOfDate,
    /// There is no snapshot yet. The node asks again.
    SnapshotTemporarilyUnavailable,
    /// Any other failure.
    Other(Box<dyn error::Error + Sync + Send>),
}

impl Error {
    /// Returns the error for a message or stored data that the node refuses.
    pub(crate) fn invalid(why: impl Into<Box<dyn error::Error + Sync + Send>>) -> Error {
        Error::Io(io::Error::new(io::ErrorKind::InvalidData, why))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Io(error) => error.fmt(f),
            Error::Store(error) => error.fmt(f),
            // Programs look for these texts, so they are part of the interface.
            Error::StepLocalMsg => f.write_str("raft: cannot step raft local message"),
            Error::StepPeerNotFound => f.write_str("raft: cannot step as peer not found"),
            Error::ProposalDropped => f.write_str("raft: proposal dropped"),
            Error::RequestSnapshotDropped => f.write_str("raft: request snapshot dropped"),
            Error::ConfigInvalid(why) | Error::ConfChangeError(why) => f.write_str(why),
            Error::CodecError(error) => write!(f, "invalid protobuf: {error}"),
            Error::Exists { id, set } => write!(f, "node {id} is among the {set} already"),
            Error::NotExists { id, set } => write!(f, "node {id} isn't among the {set}"),
        }
    }
}

impl fmt::Display for StorageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            StorageError::Compacted => "log compacted",
            StorageError::Unavailable => "log unavailable",
            StorageError::LogTemporarilyUnavailable => "log is temporarily unavailable",
            StorageError::SnapshotOutOfDate => "snapshot out of date",
            StorageError::SnapshotTemporarilyUnavailable => "snapshot is temporarily unavailable",
            StorageError::Other(error) => return write!(f, "unknown error {error}"),
        })
    }
}

impl error::Error for Error {
    fn source(&self) -> Option<&(dyn error::Error + 'static)> {
        match self {
            Error::Io(error) => Some(error),
            Error::Store(error) => Some(error),
            Error::CodecError(error) => Some(error),
            _ => None,
        }
    }
}

impl error::Error for StorageError {
    fn source(&self) -> Option<&(dyn error::Error + 'static)> {
        if let StorageError::Other(error) = self { Some(error.as_ref()) } else { None }
    }
}

/// Errors with contents that can't be compared are never equal.
impl PartialEq for Error {
    fn eq(&self, other: &Error) -> bool {
        match (self, other) {
            (Error::Io(a), Error::Io(b)) => a.kind() == b.kind(),
            (Error::Store(a), Error::Store(b)) => a == b,
            (Error::ConfigInvalid(a), Error::ConfigInvalid(b))
            | (Error::ConfChangeError(a), Error::ConfChangeError(b)) => a == b,
            (Error::CodecError(_) | Error::Exists { .. } | Error::NotExists { .. }, _) => false,
            _ => mem::discriminant(self) == mem::discriminant(other),
        }
    }
}

/// [`Other`](StorageError::Other) equals nothing.
impl PartialEq for StorageError {
    fn eq(&self, other: &StorageError) -> bool {
        !matches!(self, StorageError::Other(_)) && mem::discriminant(self) == mem::discriminant(other)
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        Error::Io(error)
    }
}

impl From<StorageError> for Error {
    fn from(error: StorageError) -> Error {
        Error::Store(error)
    }
}

impl From<protobuf::ProtobufError> for Error {
    fn from(error: protobuf::ProtobufError) -> Error {
        Error::CodecError(error)
    }
}

impl From<Box<dyn error::Error + Sync + Send>> for StorageError {
    fn from(error: Box<dyn error::Error + Sync + Send>) -> StorageError {
        StorageError::Other(error)
    }
}

/// Translates the error of a program's storage.
pub(crate) fn to_core(error: Error) -> raft_core::StorageError {
    match error {
        Error::Store(StorageError::Compacted) => raft_core::StorageError::Compacted,
        Error::Store(StorageError::Unavailable) => raft_core::StorageError::Unavailable,
        Error::Store(StorageError::LogTemporarilyUnavailable) => raft_core::StorageError::Fetching,
        Error::Store(StorageError::SnapshotTemporarilyUnavailable) => {
            raft_core::StorageError::SnapshotTemporarilyUnavailable
        }
        other => raft_core::StorageError::other(other),
    }
}

/// Returns the error that the program's storage had returned, or what is wrong with its answer.
pub(crate) fn from_core(error: raft_core::StorageError) -> Error {
    match error {
        raft_core::StorageError::Compacted => StorageError::Compacted.into(),
        raft_core::StorageError::Unavailable => StorageError::Unavailable.into(),
        raft_core::StorageError::Fetching => StorageError::LogTemporarilyUnavailable.into(),
        raft_core::StorageError::Other(error) => {
            error.downcast().map_or_else(|other| StorageError::Other(other).into(), |original| *original)
        }
        other => Error::invalid(other),
    }
}
