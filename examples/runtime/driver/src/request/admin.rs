//! Requests for membership changes and leadership transfers, and their outcomes.

use std::fmt;

use futures_channel::oneshot;
use raft_disk::AddressBook;
use raft_proto::{ConfChangeSingle, ConfState, Index, NodeId};
use serde::{Deserialize, Serialize};

/// A change of one member, or a joint change of several, to propose.
#[derive(Debug)]
pub(crate) struct Change {
    /// The changes.
    pub changes: Vec<ConfChangeSingle>,
    /// The addresses of the added nodes, if the others don't know them yet.
    pub book: AddressBook,
    /// Whether to make the change even if the cluster may stop.
    pub force: bool,
    /// Receives the outcome.
    pub answer: oneshot::Sender<Result<Changed, AdminError>>,
}

/// A leadership transfer to start.
#[derive(Debug)]
pub(crate) struct Transfer {
    /// The next leader. `None` chooses the active voter with the longest log, or the best one by the
    /// [`LeaderPolicy`](crate::driver::LeaderPolicy).
    pub to: Option<NodeId>,
    /// Receives `Ok` when that node is known to lead.
    pub answer: oneshot::Sender<Result<(), AdminError>>,
}

/// A membership change that is done: no crash can undo it, and the voters need no node that has left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// The index of its entry.
    pub index: Index,
    /// The configuration from there on.
    pub now: ConfState,
}

/// The reason why a change or transfer wasn't done, or may not have been.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AdminError {
    /// This node doesn't lead. Nothing was done.
    NotLeader,
    /// The request was refused for this reason. Nothing was done.
    Refused(String),
    /// The request can't be carried out now. Nothing was done, and it can be retried. Only a removal or a
    /// replacement that covers several groups may have taken some of its steps, and the text then says so.
    NotDone(String),
    /// The node to remove isn't a member. Nothing was done. Its id may be mistyped, or an earlier request
    /// with an unknown outcome has removed it.
    NotAMember(NodeId),
    /// The node to add can't be reached, for this reason. Nothing was done.
    Unreachable(String),
    /// The node is a learner, and hasn't caught up in time or can't become a voter for another reason. It
    /// becomes a voter only if the request is repeated.
    StillLearner {
        /// The node.
        id: NodeId,
        /// The last change, and the present configuration.
        changed: Box<Changed>,
        /// Whether it responds.
        responds: bool,
        /// The reason why it can't vote yet.
        why: String,
    },
    /// This node became leader instead of the requested one.
    TakenBy(NodeId),
    /// The outcome is unknown. The request may still take effect. The text isn't serialized.
    Unknown(#[serde(skip, default = "unknown_elsewhere")] &'static str),
    /// `Host::administer` has reached no leader with a majority, for this reason. Nothing was done.
    NoLeader(String),
}

fn unknown_elsewhere() -> &'static str {
    "it is unknown whether the request has taken effect"
}

impl fmt::Display for AdminError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AdminError::NotLeader => f.write_str("this node isn't the leader"),
            AdminError::Refused(reason)
            | AdminError::NotDone(reason)
            | AdminError::Unreachable(reason)
            | AdminError::NoLeader(reason) => f.write_str(reason),
            AdminError::StillLearner { id, why, .. } => write!(
                f,
                "node {id} is a learner and hasn't caught up yet ({why}); repeat the request to make it a \
                 voter"
            ),
            AdminError::NotAMember(id) => write!(f, "node {id} is not a member"),
            AdminError::TakenBy(leader) => write!(f, "node {leader} became leader instead"),
            AdminError::Unknown(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for AdminError {}
