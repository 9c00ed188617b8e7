//! The ways in which a write ends without a result.

use core::fmt;

use raft_proto::{Index, LogPosition, NodeId};

use crate::error::ProposeError;
use crate::report::ConfChangeRefusal;

/// The reason why a write of [`Pending`](crate::Pending) ended without a result.
///
/// | the write is | variants |
/// |---|---|
/// | certainly not done, so you [can retry](WriteFailure::can_retry) | `Refused`, `ChangeRefused`, `Superseded`, `Lost` |
/// | done | `Applied` |
/// | perhaps done, now or later | `Unknown`, `Forwarded` |
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteFailure {
    /// The node or its leader refused the proposal. The command will never be applied.
    Refused(ProposeError),
    /// The leader refused the membership change. It will never be applied.
    ChangeRefused(ConfChangeRefusal),
    /// The forwarded proposal got lost, or the leader changed. The command will never be applied. Learning of
    /// a loss takes one to two election timeouts, and up to four while megabytes of proposals wait.
    Lost,
    /// The forwarded command is committed. This node had applied it before the leader's receipt arrived, so
    /// its result is gone.
    Applied {
        /// The index of the command.
        index: Index,
    },
    /// Another leader's entries were committed instead. The command will never be applied.
    Superseded {
        /// The index at which the command was appended.
        index: Index,
        /// The committed entry that rules it out.
        by: LogPosition,
    },
    /// The node is past the command's index, usually because of a snapshot, or the write is
    /// [overdue](crate::Overdue). The command may be applied.
    Unknown {
        /// The index at which the command was appended.
        index: Index,
    },
    /// The node [forwarded](crate::Config::forward_proposals) the proposal, and got no receipt. The command
    /// may be applied.
    Forwarded {
        /// The leader.
        to: NodeId,
    },
}

impl WriteFailure {
    /// Returns whether the command will never be applied, so that proposing it again can't apply it twice.
    pub fn can_retry(&self) -> bool {
        use WriteFailure::{ChangeRefused, Lost, Refused, Superseded};
        matches!(self, Refused(_) | ChangeRefused(_) | Superseded { .. } | Lost)
    }

    /// Returns the outcome of a write that still waits after the entry at `committed`, or `None` if its entry
    /// can follow. This relies on terms never decreasing along the log.
    #[inline]
    pub(super) fn of(write: LogPosition, committed: LogPosition) -> Option<WriteFailure> {
        let LogPosition { term, index } = write;
        if (term < committed.term && index >= committed.index)
            || (term > committed.term && index <= committed.index)
        {
            return Some(WriteFailure::Superseded { index, by: committed });
        }
        (index <= committed.index).then_some(WriteFailure::Unknown { index })
    }
}

impl fmt::Display for WriteFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WriteFailure::Refused(error) => error.fmt(f),
            WriteFailure::ChangeRefused(reason) => reason.fmt(f),
            WriteFailure::Lost => f.write_str("the write didn't reach the leader: try again"),
            WriteFailure::Applied { index } => {
                write!(f, "the write is applied at index {index}, but this node missed its result")
            }
            WriteFailure::Superseded { index, .. } => {
                write!(f, "the write at index {index} was lost in a leader change: try again")
            }
            WriteFailure::Unknown { index } => {
                write!(f, "this node missed the outcome of the write at index {index}: it may be applied")
            }
            WriteFailure::Forwarded { to } => {
                write!(
                    f,
                    "the write was forwarded to node {to}, which reported no outcome: it may be applied"
                )
            }
        }
    }
}

impl core::error::Error for WriteFailure {}
