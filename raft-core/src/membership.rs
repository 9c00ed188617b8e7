//! The configuration of a cluster: its voters and learners (thesis §4). This module is pure and knows no
//! messages, log or roles.

mod changer;
mod history;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use raft_proto::{ConfState, NodeId};

pub(crate) use history::{History, PendingChange};

use crate::quorum::{JointQuorum, MajorityQuorum, sorted};

/// A valid configuration of a cluster: its voters and learners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Configuration {
    voters: JointQuorum,
    /// `None` if there are no learners, now or after the joint configuration.
    learners: Option<Box<Learners>>,
    auto_leave: bool,
}

/// The current learners, and the voters that become learners after the joint configuration. Each list is in
/// ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Learners {
    now: Vec<NodeId>,
    next: Vec<NodeId>,
}

impl Learners {
    /// Returns the learners in the form in which equal values have equal representations.
    fn boxed(self) -> Option<Box<Learners>> {
        if self.now.is_empty() && self.next.is_empty() { None } else { Some(Box::new(self)) }
    }
}

impl Configuration {
    /// Creates a configuration from its stored form. An empty one is valid: it belongs to a node that will
    /// join a cluster, and learn the members from a snapshot or from the log.
    ///
    /// # Errors
    /// Returns a [`ConfStateError`] for the first rule that the stored form breaks.
    pub fn from_conf_state(state: &ConfState) -> Result<Configuration, ConfStateError> {
        let incoming = distinct(&state.voters)?;
        let outgoing = distinct(&state.voters_outgoing)?;
        let learners = distinct(&state.learners)?;
        let learners_next = distinct(&state.learners_next)?;
        let voters = JointQuorum {
            incoming: MajorityQuorum::new(incoming.iter().copied()),
            outgoing: MajorityQuorum::new(outgoing.iter().copied()),
        };
        if incoming.is_empty() && !(outgoing.is_empty() && learners.is_empty()) {
            return Err(ConfStateError::NoVoters);
        }
        if let Some(id) = learners.iter().find(|id| voters.contains(**id)) {
            return Err(ConfStateError::LearnerVotes(*id));
        }
        if let Some(id) = learners_next.iter().find(|id| !voters.outgoing.contains(**id)) {
            return Err(ConfStateError::LearnerNextIsNotLeaving(*id));
        }
        if let Some(id) = learners_next.iter().find(|id| voters.incoming.contains(**id)) {
            return Err(ConfStateError::LearnerVotes(*id));
        }
        if state.auto_leave && !voters.is_joint() {
            return Err(ConfStateError::NothingToLeave);
        }
        let learners = Learners { now: learners, next: learners_next }.boxed();
        Ok(Configuration { voters, learners, auto_leave: state.auto_leave })
    }

    /// Returns the form that is stored, with every list in ascending order.
    pub fn to_conf_state(&self) -> ConfState {
        ConfState {
            voters: self.voters.incoming.voters().to_vec(),
            learners: self.learners().to_vec(),
            voters_outgoing: self.voters.outgoing.voters().to_vec(),
            learners_next: self.learners_next().to_vec(),
            auto_leave: self.auto_leave,
        }
    }

    /// Returns whether there are no members. This is so on a node that will join a cluster, until it learns
    /// the members.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.voters.incoming.is_empty()
    }

    /// Returns the voters, in both halves of a joint configuration.
    pub fn voters(&self) -> &JointQuorum {
        &self.voters
    }

    /// Returns the learners, in ascending order.
    pub fn learners(&self) -> &[NodeId] {
        self.learners.as_ref().map_or(&[], |learners| &learners.now)
    }

    /// Returns the voters that become learners when the joint configuration is left, in ascending order.
    pub fn learners_next(&self) -> &[NodeId] {
        self.learners.as_ref().map_or(&[], |learners| &learners.next)
    }

    /// Returns whether the node is a voter, in either half of a joint configuration.
    #[inline]
    pub fn is_voter(&self, id: NodeId) -> bool {
        self.voters.contains(id)
    }

    /// Returns whether the node is a learner.
    pub fn is_learner(&self, id: NodeId) -> bool {
        self.learners().binary_search(&id).is_ok()
    }

    /// Returns whether the node is a member.
    #[inline]
    pub fn contains(&self, id: NodeId) -> bool {
        self.is_voter(id) || self.is_learner(id)
    }

    /// Returns all members, in ascending order.
    pub fn members(&self) -> Vec<NodeId> {
        let mut members =
            Vec::with_capacity(self.learners().len().saturating_add(self.voters.incoming.voters().len()));
        let mut learners = self.learners();
        for voter in self.voters.voters() {
            let (earlier, later) = learners.split_at(learners.partition_point(|id| *id < voter));
            members.extend_from_slice(earlier);
            members.push(voter);
            learners = later;
        }
        members.extend_from_slice(learners);
        members
    }
}

/// Sorts the ids and checks that there are no duplicates.
fn distinct(ids: &[NodeId]) -> Result<Vec<NodeId>, ConfStateError> {
    let sorted = sorted(ids.to_vec());
    match sorted.windows(2).find_map(|pair| match pair {
        [a, b] if a == b => Some(*a),
        _ => None,
    }) {
        Some(id) => Err(ConfStateError::Repeated(id)),
        None => Ok(sorted),
    }
}

/// The reason why a [`ConfState`] is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfStateError {
    /// A list contains a node twice.
    Repeated(NodeId),
    /// There are learners or outgoing voters, but no incoming voters.
    NoVoters,
    /// A node is both a voter and a learner.
    LearnerVotes(NodeId),
    /// A node should become a learner after the joint configuration, but isn't an outgoing voter.
    LearnerNextIsNotLeaving(NodeId),
    /// `auto_leave` is set, but the configuration isn't joint.
    NothingToLeave,
}

impl fmt::Display for ConfStateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfStateError::Repeated(id) => write!(f, "a list contains node {id} twice"),
            ConfStateError::NoVoters => f.write_str("there are no voters"),
            ConfStateError::LearnerVotes(id) => write!(f, "node {id} is both a voter and a learner"),
            ConfStateError::LearnerNextIsNotLeaving(id) => {
                write!(f, "node {id} is in learners_next, but not in voters_outgoing")
            }
            ConfStateError::NothingToLeave => {
                f.write_str("auto_leave is set, but the configuration isn't joint")
            }
        }
    }
}

impl core::error::Error for ConfStateError {}
