//! A command to replicate, and its possible outcomes.

use std::fmt;

use bytes::Bytes;
use futures_channel::oneshot;
use raft_core::ProposeError;
use raft_proto::{Index, Term};

/// The maximum size of a command, in bytes. Larger ones don't fit into a message to the other nodes.
pub const MAX_COMMAND: usize = 32 << 20;

/// A command to replicate.
#[derive(Debug)]
pub struct Write<T> {
    /// The write's number in this node's log lines.
    pub number: u64,
    /// The command.
    pub command: Bytes,
    /// Receives the outcome.
    pub answer: oneshot::Sender<Result<Applied<T>, WriteError>>,
}

/// A command that was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied<T> {
    /// The term of its entry.
    pub term: Term,
    /// The index of its entry.
    pub index: Index,
    /// The state machine's answer.
    pub output: T,
}

/// The reason why a write wasn't applied, or may not have been.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteError {
    /// The write was not proposed. It has no effect and never will.
    NotProposed(ProposeError),
    /// The write was not proposed, because this node has started empty, and doesn't have the group's data
    /// yet. It has no effect and never will. Another node may take it.
    CatchingUp,
    /// The write was not proposed, because the group gets more writes than it can finish in time. It has no
    /// effect and never will.
    Overloaded,
    /// The write was not proposed, because it belongs to a job of `Host::while_leading` whose leadership has
    /// ended. It has no effect and never will.
    Deposed,
    /// The write was not proposed, because the leader's disk is full.
    DiskFull,
    /// The write was not proposed, because the command is too large.
    TooLarge {
        /// The size of the command.
        bytes: usize,
        /// The maximum size.
        limit: usize,
    },
    /// The write was not proposed, because the state machine's `check` refused it for this reason.
    Refused(String),
    /// The write was proposed, but another entry took its place in the log. It has no effect and never will.
    Superseded {
        /// The term of the other entry.
        term: Term,
        /// The index of the other entry. The write had the same or a later one.
        index: Index,
    },
    /// The write was proposed, but its outcome is unknown. It may still take effect.
    Unknown(&'static str),
    /// This write with a [`RequestId`](crate::RequestId) had no effect, and the cluster no longer knows the
    /// result of an earlier one with the same id.
    Expired(&'static str),
    /// This write had no effect, because another command was applied with its
    /// [`RequestId`](crate::RequestId).
    IdReused,
    /// The write was not proposed, because this node's state machine has failed for this reason.
    MachineFailed(String),
}

impl fmt::Display for WriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WriteError::NotProposed(error) => error.fmt(f),
            WriteError::CatchingUp => {
                f.write_str("this node is still catching up with its leader; retry, or use another node")
            }
            WriteError::Deposed => f.write_str("the leadership for which this job was started has ended"),
            WriteError::Overloaded => f.write_str("too many requests are waiting"),
            WriteError::DiskFull => {
                f.write_str("the leader's disk is full; enlarge its volume, and writes work again")
            }
            WriteError::TooLarge { bytes, limit } => {
                write!(f, "the command has {bytes} bytes, which is too many (limit {limit})")
            }
            WriteError::Superseded { term, index } => write!(
                f,
                "not committed: the leader changed, and another entry took its place in the log \
                 (term {term}, index {index})"
            ),
            WriteError::IdReused => f.write_str("another command has used this request id: use a new one"),
            WriteError::MachineFailed(why) => f.write_str(why),
            WriteError::Refused(why) => write!(f, "the command was refused: {why}"),
            WriteError::Unknown(why) | WriteError::Expired(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for WriteError {}
