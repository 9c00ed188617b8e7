//! The state that a node persists besides its log.

use alloc::vec::Vec;

use crate::{Index, NodeId, Term};

/// The persistent state of figure 2 (§5), and the commit index. Store all of it: the commit index tells a
/// restarted node which membership changes are in force, and that its cluster isn't new.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct HardState {
    /// The latest term that the node has seen.
    pub term: Term,
    /// The candidate that the node voted for in that term.
    pub vote: Option<NodeId>,
    /// The highest index that the node knows to be committed.
    pub commit: Index,
    /// Whether the node may lack entries or votes that it once promised to keep, because it joined a cluster
    /// that has a history, or lost data. Until a leader has brought it up to date, it doesn't campaign, and
    /// its votes are [provisional](crate::VoteReply::Provisional).
    pub catching_up: bool,
}

/// A cluster configuration (thesis §4), as stored in snapshots and loaded when a node starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ConfState {
    /// The voters; in a joint configuration, the voters of its incoming half.
    pub voters: Vec<NodeId>,
    /// The learners, which receive the log but don't vote.
    pub learners: Vec<NodeId>,
    /// The voters of the outgoing half of a joint configuration; empty otherwise.
    pub voters_outgoing: Vec<NodeId>,
    /// Voters of the outgoing half that become learners when the cluster leaves the joint configuration.
    pub learners_next: Vec<NodeId>,
    /// Whether the leader leaves the joint configuration automatically, as soon as that is safe.
    pub auto_leave: bool,
}

impl ConfState {
    /// Returns a configuration with only these voters.
    pub fn of_voters(voters: impl IntoIterator<Item = NodeId>) -> ConfState {
        ConfState { voters: voters.into_iter().collect(), ..ConfState::default() }
    }
}
