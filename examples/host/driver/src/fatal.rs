//! The reasons why a node stops by itself.

use std::fmt;

use raft_core::AckError;
use raft_proto::Index;

/// The reason why a node can't continue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fatal {
    /// The core doesn't accept an acknowledgement, which is a mistake of the driver's caller.
    Ack(AckError),
    /// This version of the program doesn't know a committed command.
    UnknownCommand {
        /// The index of its entry.
        index: Index,
        /// The state machine's explanation.
        reason: String,
    },
    /// This node has committed an entry that its leader lacks, because disks were restored from copies. It
    /// must not start again with this data.
    Diverged {
        /// The index of the entry.
        index: Index,
    },
    /// The node has found damage that it can't heal while it runs. [Request](crate::disk::Marks::damaged) a
    /// repair, and start it again.
    Damaged {
        /// The damage.
        reason: String,
    },
    /// The state machine has returned an error, or has broken its contract.
    Machine {
        /// The operation, such as "apply commands".
        doing: &'static str,
        /// The error.
        reason: String,
    },
}

impl Fatal {
    /// Returns a function that describes an error of the state machine during an operation.
    pub(crate) fn machine<E: ToString>(doing: &'static str) -> impl FnOnce(E) -> Fatal {
        move |error| Fatal::Machine { doing, reason: error.to_string() }
    }
}

impl fmt::Display for Fatal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fatal::Ack(error) => error.fmt(f),
            Fatal::Damaged { reason } => write!(f, "this node needs a repair: {reason}"),
            Fatal::Machine { doing, reason } => write!(f, "the state machine failed to {doing}: {reason}"),
            Fatal::Diverged { index } => write!(
                f,
                "this node has diverged from its cluster: the leader lacks the entry that is committed here at index \
                 {index}, as after disks were restored from copies; start the node as one that joins, with an empty \
                 directory"
            ),
            Fatal::UnknownCommand { index, reason } => write!(
                f,
                "the command at index {index} needs a later version of this program ({reason}): update this node, \
                 then start it again"
            ),
        }
    }
}

impl std::error::Error for Fatal {}

impl From<AckError> for Fatal {
    fn from(error: AckError) -> Fatal {
        Fatal::Ack(error)
    }
}
