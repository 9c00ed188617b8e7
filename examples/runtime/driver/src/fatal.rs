//! The reasons why a node stops by itself.

use std::fmt;

use raft_core::AckError;
use raft_disk::AddressBook;
use raft_proto::{Index, NodeId};

const KEEP_FILES: &str = "keep its files, which may be the last copy of some data, and start the node as one \
                          that joins, with an empty directory";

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
    /// This node has an entry of another history than its leader, because disks were restored from copies.
    /// It must not start again with this data.
    Diverged {
        /// The index of the entry.
        index: Index,
    },
    /// The node has found damage that it can't heal while it runs. Its next start repairs it.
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
    /// A majority of the voters has another [digest](crate::StateMachine::digest) than this node. It must not
    /// start again with this data.
    DigestMismatch {
        /// The index at which the states were compared.
        index: Index,
    },
    /// The cluster uses a later [version of commands](crate::StateMachine::COMMAND_VERSION) than this program
    /// knows, so the node could misread the state.
    Outdated {
        /// The cluster's version.
        used: u32,
        /// This program's version.
        known: u32,
    },
    /// This node has bootstrapped a cluster, although it is a member of another. It must not start again with
    /// this data.
    SecondCluster {
        /// The members of the other cluster that have tried to connect.
        claimed_by: Vec<NodeId>,
    },
    /// A majority of this node's voters counts other voters than it does, because of a bootstrap with another
    /// list. It must not start again with this data.
    OtherVoters,
    /// The node can't write its files, or one of its jobs has panicked.
    Other {
        /// The error, with its advice.
        reason: String,
    },
    /// This node was bootstrapped as the only voter, but a member in its settings has a cluster or is
    /// beginning one. The node has taken no write, and must not start again with this directory.
    ClusterExists {
        /// The member.
        member: NodeId,
    },
    /// This node was about to begin a [`NewCluster`](crate::backup::NewCluster), but a member in its settings
    /// has a cluster or is beginning one. The node has taken no write, and may start again.
    MemberHasCluster {
        /// The member.
        member: NodeId,
    },
}

impl Fatal {
    /// Returns whether this node's data differs from its cluster's, so that it must not start with them
    /// again.
    pub fn is_divergence(&self) -> bool {
        matches!(
            self,
            Fatal::Diverged { .. }
                | Fatal::DigestMismatch { .. }
                | Fatal::SecondCluster { .. }
                | Fatal::ClusterExists { .. }
                | Fatal::OtherVoters
        )
    }

    pub(crate) fn other(reason: impl ToString) -> Fatal {
        Fatal::Other { reason: reason.to_string() }
    }

    /// Returns a function that describes an error of the state machine during an operation.
    pub(crate) fn machine<E: ToString>(doing: &'static str) -> impl FnOnce(E) -> Fatal {
        move |error| Fatal::Machine { doing, reason: error.to_string() }
    }
}

/// Checks that a program which knows this version of commands can use the state that has this book.
pub(crate) fn admit_version(book: &AddressBook, known: u32) -> Result<(), Fatal> {
    if book.commands > known { Err(Fatal::Outdated { used: book.commands, known }) } else { Ok(()) }
}

impl fmt::Display for Fatal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fatal::Outdated { used, known } => write!(
                f,
                "the cluster uses version {used} of the commands, and this program knows only version \
                 {known}: upgrade this node, then start it again"
            ),
            Fatal::SecondCluster { claimed_by } => write!(
                f,
                "this node has bootstrapped a second cluster: another cluster (node {}) claims it as its member, \
                 as after a lost disk; {KEEP_FILES}. If the other cluster is obsolete, stop its nodes and delete \
                 the file DIVERGED instead",
                claimed_by.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
            ),
            Fatal::ClusterExists { member } => write!(
                f,
                "this node was bootstrapped alone, but node {member} has a cluster already or is beginning one. This \
                 node has taken no write: delete its data directory, start it without a bootstrap, and add it if it \
                 isn't a member. If the other cluster is obsolete, stop its nodes and delete the file DIVERGED \
                 instead"
            ),
            Fatal::MemberHasCluster { member } => write!(
                f,
                "this node would begin a new cluster, but node {member} has a cluster already or is beginning one. \
                 This node has taken no write. If the other cluster is the right one, join it with an empty \
                 directory. If it is obsolete, stop its nodes and start this one again. In a drill, list only the \
                 drill's nodes as members"
            ),
            Fatal::Ack(error) => error.fmt(f),
            Fatal::Other { reason } => f.write_str(reason),
            Fatal::Damaged { reason } => write!(f, "this node needs a repair: {reason}"),
            Fatal::Machine { doing, reason } => write!(f, "the state machine failed to {doing}: {reason}"),
            Fatal::Diverged { index } => write!(
                f,
                "this node has diverged from its cluster: its log has another history than the leader's at index \
                 {index}, as after disks were restored from copies; {KEEP_FILES}"
            ),
            Fatal::DigestMismatch { index } => write!(
                f,
                "this node has diverged from its cluster: a majority has another state at index {index}, because \
                 the nodes began with different data, data is damaged, a command or the digest isn't \
                 deterministic, or the digest has changed without a new DIGEST_VERSION; {KEEP_FILES}"
            ),
            Fatal::OtherVoters => write!(
                f,
                "this node has diverged from its cluster: a majority counts other voters, because the nodes were \
                 bootstrapped with different members; {KEEP_FILES}"
            ),
            Fatal::UnknownCommand { index, reason } => write!(
                f,
                "the command at index {index} needs a later version of this program ({reason}): update this node, \
                 then start it again. If an earlier version has written the command, `check` must keep accepting it"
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
