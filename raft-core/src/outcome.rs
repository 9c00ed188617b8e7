//! What a `Ready` says about requests whose outcome the committed entries don't show.

use core::fmt;

use raft_proto::{Index, LogPosition, NodeId, Term};

use crate::error::ProposeError;
use crate::report::ConfChangeRefusal;

/// What became of a [forwarded](crate::Config::forward_proposals) proposal. Each has exactly one outcome,
/// within five election timeouts. [`Pending`](crate::Pending) reads it for you.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ForwardOutcome {
    /// The value of [`Inspect::last_forward`](crate::Inspect::last_forward) right after the proposal.
    pub number: u64,
    /// The outcome.
    pub end: ForwardEnd,
}

/// The outcome of a forwarded proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ForwardEnd {
    /// The leader has appended it, once. As on the leader, the position determines [the
    /// rest](crate#outcome-of-a-proposal). This node may be past that position already.
    Appended {
        /// The position of the first entry. The others of a batch follow it.
        first: LogPosition,
    },
    /// The leader has refused it, so it will never be applied.
    Refused(ProposeError),
    /// The leader has refused the membership change, so it will never be applied.
    ChangeRefused(ConfChangeRefusal),
    /// It got lost, or the leader changed. It will never be applied.
    Lost,
    /// No receipt has arrived, or the leader sends none. It may be applied.
    Unknown {
        /// The leader.
        to: NodeId,
    },
}

impl ForwardEnd {
    pub(crate) fn appended(term: Term, first: Index) -> ForwardEnd {
        ForwardEnd::Appended { first: LogPosition::new(term, first) }
    }
}

impl fmt::Display for ForwardEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ForwardEnd::Appended { first } => write!(f, "appended at {first}"),
            ForwardEnd::Refused(error) => write!(f, "refused: {error}"),
            ForwardEnd::ChangeRefused(reason) => write!(f, "refused: {reason}"),
            ForwardEnd::Lost => f.write_str("lost"),
            ForwardEnd::Unknown { to } => write!(f, "no receipt from node {to}"),
        }
    }
}

/// Requests have waited for at least ten election timeouts, because this node is partitioned or removed, its
/// disk hangs, or no quorum works. They may still succeed. [`Pending`](crate::Pending) gives them up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Overdue {
    /// The last index that this node can apply. Requests up to here only wait for your state machine.
    pub after: Index,
    /// The writes up to this position are overdue, and so are the confirmed reads up to its index.
    pub through: LogPosition,
    /// Whether this node leads, and has confirmed no read in that time.
    pub unconfirmed_reads: bool,
}
