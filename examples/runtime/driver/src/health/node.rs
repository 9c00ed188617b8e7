//! The health of one node.

use std::collections::{BTreeMap, BTreeSet};

use raft_proto::{NodeId, Term};
use serde::{Deserialize, Serialize};

use super::problem::{self, Problem, ProblemKind};

/// The health of a node, as it sees itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeHealth {
    /// The node's id.
    pub id: NodeId,
    /// The version of raft-driver. `None` if the node hasn't reported its health itself.
    pub version: Option<String>,
    /// The leader of the first group, if it is known.
    pub leader: Option<NodeId>,
    /// The number of entries that the node knows to be committed and hasn't applied, in all groups.
    pub unapplied: u64,
    /// Its problems, one of each kind, and the most fundamental one first.
    pub problems: Vec<Problem>,
    /// The numbers of the groups with each view, sorted by the view. Thousands of groups share a few views.
    pub(crate) groups: Vec<(GroupView, Vec<u64>)>,
    /// The members of its groups, including itself.
    pub(crate) peers: BTreeMap<u64, PeerView>,
    /// The other members that aren't connected to it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) disconnected: BTreeSet<NodeId>,
    /// The members' addresses that the node would have after a restart.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) addresses: BTreeMap<u64, String>,
    /// From the leader of the first group: the new addresses that it hasn't recorded yet.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) new_addresses: BTreeMap<u64, String>,
}

/// A node's view of a group. Of several views of the same group, the greatest is the best informed.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct GroupView {
    pub(crate) leads: bool,
    pub(crate) is_healthy: bool,
    pub(crate) term: Term,
    /// The voters, and the outgoing ones of a joint configuration.
    pub(crate) voters: [Vec<NodeId>; 2],
    pub(crate) learners: Vec<NodeId>,
    /// The members that this leader can't rely on.
    pub(crate) behind: Vec<(NodeId, ProblemKind)>,
}

/// A node's view of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerView {
    pub(crate) command_version: Option<u32>,
    /// The committed entries that the member hasn't stored, in the groups that this node leads.
    pub(crate) missing: Option<u64>,
}

impl PeerView {
    pub(super) fn merge(self, other: PeerView) -> PeerView {
        PeerView {
            command_version: self.command_version.or(other.command_version),
            missing: self.missing.into_iter().chain(other.missing).reduce(u64::saturating_add),
        }
    }
}

impl NodeHealth {
    /// Describes a node that can't report on its groups, because it isn't running. Without a problem, it
    /// counts as healthy in each group whose leader doesn't object.
    pub fn new(id: NodeId, problem: Option<Problem>) -> NodeHealth {
        NodeHealth {
            id,
            version: None,
            leader: None,
            unapplied: 0,
            problems: problem.into_iter().collect(),
            groups: Vec::new(),
            peers: BTreeMap::new(),
            disconnected: BTreeSet::new(),
            addresses: BTreeMap::new(),
            new_addresses: BTreeMap::new(),
        }
    }

    /// Returns whether the node does its part in all of its groups. It may still have warnings.
    pub fn is_healthy(&self) -> bool {
        self.fault().is_none()
    }

    /// Returns the main reason why the node isn't healthy.
    pub fn fault(&self) -> Option<&Problem> {
        self.problems.iter().find(|problem| problem.is_fault)
    }

    /// Returns the reason why clients should use another node. That is any fault except a full disk, with
    /// which a node still serves reads.
    pub fn why_not_serving(&self) -> Option<&Problem> {
        let serves_reads = |kind| matches!(kind, ProblemKind::DiskFull | ProblemKind::LeaderDiskFull);
        self.problems.iter().find(|problem| problem.is_fault && !serves_reads(problem.kind))
    }

    /// Returns the node's problem of this kind.
    pub fn problem(&self, kind: ProblemKind) -> Option<&Problem> {
        self.problems.iter().find(|problem| problem.kind == kind)
    }

    /// Returns whether the node has a problem of this kind.
    pub fn has(&self, kind: ProblemKind) -> bool {
        self.problem(kind).is_some()
    }

    /// Adds a problem that the drivers don't know.
    pub fn add(&mut self, problem: Problem) {
        problem::insert(&mut self.problems, problem);
    }

    /// Adds the health of another group of the same node.
    pub fn merge(&mut self, other: NodeHealth) {
        self.version = self.version.take().or(other.version);
        self.leader = self.leader.or(other.leader);
        self.unapplied = self.unapplied.saturating_add(other.unapplied);
        other.problems.into_iter().for_each(|problem| self.add(problem));
        for (view, groups) in other.groups {
            match self.groups.binary_search_by(|(known, _)| known.cmp(&view)) {
                Ok(at) => self.groups[at].1.extend(groups),
                Err(at) => self.groups.insert(at, (view, groups)),
            }
        }
        self.disconnected.extend(other.disconnected);
        self.addresses.extend(other.addresses);
        self.new_addresses.extend(other.new_addresses);
        for (id, peer) in other.peers {
            let known = self.peers.entry(id).or_default();
            *known = known.merge(peer);
        }
    }
}

/// Describes a problem that a leader has found.
pub(crate) fn found_by_leader(id: NodeId, kind: ProblemKind) -> Problem {
    let detail = match kind {
        ProblemKind::Isolated => format!("the messages of node {id} don't reach the leader"),
        ProblemKind::NoCommit => format!("node {id} has a leader, but gets no commits"),
        _ => format!("node {id} lags behind the leader"),
    };
    Problem::new(kind, detail)
}
