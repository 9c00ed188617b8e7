//! Keeps the returning members of a lost cluster from electing a leader beside the cluster that replaces it.
//!
//! A cluster that was recovered or restored knows its predecessors, and says so when it refuses one of their
//! members. A drill on a copy does the same while production serves, so this must stop no cluster that runs.
//! Therefore a node yields only if neither it nor a voter that it has met has had a leader since its start.
//! It then takes no part in elections, which can cost only availability.
//!
//! Nothing is stored. So a restart undoes this, as does the successor's node if it returns with its old data.

use std::collections::BTreeSet;

use raft_proto::{Body, NodeId};

use super::first_start::Finding;
use super::identity::Identity;
use super::known::Known;

/// The evidence for and against a cluster that has replaced this node's.
#[derive(Debug, Default)]
pub(crate) struct Successor {
    /// The nodes that have said that they belong to it.
    nodes: BTreeSet<NodeId>,
    /// The peers that have had a leader in this node's cluster since their start.
    serving: BTreeSet<NodeId>,
}

impl Successor {
    /// Notes the refusal by one of its nodes.
    pub(crate) fn on_refused(&mut self, by: NodeId) {
        self.nodes.insert(by);
    }

    /// Notes a peer that this node has admitted.
    pub(crate) fn on_connected(&mut self, peer: &Identity) {
        if Finding::of_accepting(peer) == Finding::HasCluster {
            self.nodes.remove(&peer.id);
        }
        if peer.is_starting {
            self.serving.remove(&peer.id);
        } else {
            self.serving.insert(peer.id);
        }
    }

    /// Returns a node of the successor, if this node must yield.
    pub(crate) fn yields_to(&self, known: &Known) -> Option<NodeId> {
        let node = *self.nodes.first()?;
        let is_alive = known.has_had_leader || self.serving.iter().any(|id| known.has_voter(*id));
        (!is_alive).then_some(node)
    }

    /// Returns whether to drop a message of any group, in either direction.
    pub(crate) fn forbids(&self, body: &Body, known: &Known) -> bool {
        matches!(body, Body::PreVote(_) | Body::RequestVote(_)) && self.yields_to(known).is_some()
    }
}
