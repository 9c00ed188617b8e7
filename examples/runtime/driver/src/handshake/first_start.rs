//! Keeps a node from beginning a cluster beside one that the members in its settings have already.
//!
//! A new cluster normally needs all of its voters, so a member with data prevents it. A lone voter and a node
//! that vouches for its empty directory don't wait for the others. So they first greet them, and neither
//! write nor send anything else meanwhile. A node that was recovered or restored is such a lone voter, too.
//!
//! | a member | a lone voter | a node that vouches |
//! |---|---|---|
//! | has a cluster | stops | takes no part in electing an empty node while that member is connected |
//! | is such a lone voter, too | stops if that one has the lower id, and otherwise waits for its decision | as above |
//! | was bootstrapped with other voters, and waits for them | stops | begins |
//! | is empty or absent | begins | begins |
//!
//! The first node of a cluster that has grown may list no other member. So a lone voter also waits for the
//! [claims](super::claims) of former peers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_proto::{Body, NodeId};

use super::identity::Identity;
use super::refusal::{Code, Rejection};

/// A member is absent after this many ticks and this time without a response.
const ABSENT_TICKS: u64 = 20;
const ABSENT_TIME: Duration = Duration::from_secs(1);
/// The time for which a lone voter waits for former peers. They pause for up to a second between attempts.
const CLAIMS_TIME: Duration = Duration::from_secs(2);

/// The condition that a node's response to a handshake reveals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    Empty,
    /// It is one of several initial voters, and has no entries yet.
    Bootstrapped,
    /// It is a lone voter that still greets its members.
    Undecided,
    HasCluster,
}

impl Finding {
    pub(crate) fn of_accepting(peer: &Identity) -> Finding {
        if peer.cluster_uid.is_some() || peer.founding {
            Finding::HasCluster
        } else if peer.initial_voters.is_empty() {
            Finding::Empty
        } else {
            Finding::Bootstrapped
        }
    }

    pub(crate) fn of_refusing(peer: NodeId, rejection: &Rejection) -> Option<Finding> {
        if rejection.says(Code::Undecided, peer) {
            return Some(Finding::Undecided);
        }
        let has_cluster = rejection.says(Code::HasCluster, peer) || rejection.says(Code::Successor, peer);
        has_cluster.then_some(Finding::HasCluster)
    }
}

/// The greeting at a node's first start. The default is that of a node which needs none.
#[derive(Debug, Default)]
pub(crate) struct FirstStart {
    /// This node's id, if it is the only voter.
    lone_voter: Option<NodeId>,
    /// The members that haven't turned out to be empty, with the ticks until each counts as absent.
    awaited: BTreeMap<NodeId, u64>,
    /// The same for the members that have a cluster.
    with_data: BTreeMap<NodeId, u64>,
    members: BTreeSet<NodeId>,
    timeout: u64,
    /// The ticks for which former peers may still claim this node.
    unclaimed: u64,
}

impl FirstStart {
    pub(crate) fn new(lone_voter: Option<NodeId>, members: BTreeSet<NodeId>, tick: Duration) -> FirstStart {
        let timeout = ABSENT_TICKS.max(ABSENT_TIME.div_duration_f64(tick) as u64);
        let awaited = members.iter().map(|id| (*id, timeout)).collect();
        FirstStart { lone_voter, awaited, with_data: BTreeMap::new(), members, timeout, unclaimed: 0 }
    }

    /// Lets a lone voter wait for former peers.
    pub(crate) fn await_claims(mut self, tick: Duration) -> FirstStart {
        self.unclaimed = self.lone_voter.map_or(0, |_| CLAIMS_TIME.div_duration_f64(tick).ceil() as u64);
        self
    }

    /// Returns whether the node's groups must wait.
    pub(crate) fn is_greeting(&self) -> bool {
        !self.awaited.is_empty() || self.unclaimed > 0
    }

    /// Returns whether this is a lone voter that may yet stop.
    pub(crate) fn is_undecided(&self) -> bool {
        self.is_greeting() && self.lone_voter.is_some()
    }

    pub(crate) fn tick(&mut self, is_connected: impl Fn(NodeId) -> bool) {
        self.unclaimed = self.unclaimed.saturating_sub(1);
        self.awaited.retain(|_, left| {
            *left -= 1;
            *left > 0
        });
        self.with_data.retain(|id, left| {
            *left = if is_connected(*id) { self.timeout } else { *left - 1 };
            *left > 0
        });
    }

    /// Handles the response of a peer. Returns whether this node must stop.
    pub(crate) fn on_response(&mut self, peer: NodeId, finding: Finding) -> bool {
        if !self.members.contains(&peer) {
            return false;
        }
        match (finding, self.lone_voter) {
            (Finding::Empty, _) | (Finding::Bootstrapped, None) => {
                self.awaited.remove(&peer);
                self.with_data.remove(&peer);
            }
            (_, None) => {
                self.awaited.clear();
                self.with_data.insert(peer, self.timeout);
            }
            _ if !self.is_greeting() => {}
            (Finding::Undecided, Some(own)) if own < peer => {
                self.awaited.insert(peer, self.timeout);
            }
            (Finding::Bootstrapped | Finding::Undecided | Finding::HasCluster, Some(_)) => return true,
        }
        false
    }

    /// Returns whether to drop a message of the first group, in either direction.
    pub(crate) fn forbids(&self, body: &Body) -> bool {
        !self.with_data.is_empty()
            && matches!(body, Body::PreVote(vote) | Body::RequestVote(vote) if vote.last.index.is_zero())
    }
}
