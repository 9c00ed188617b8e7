//! The facts from which a node decides whether another one belongs to its cluster.
//!
//! Raft takes entries with the same index and term for the same entry, which is true only within one cluster.
//! So a node with entries must never exchange messages with another cluster. The identity of a cluster tells
//! them apart, but it is itself an entry, and a node has other entries before it has applied that one: in a
//! new cluster, and after a restart without a snapshot.
//!
//! | this node | accepts |
//! |---|---|
//! | has no entries, or joins a cluster | every node, unless both have no entries and were bootstrapped with different voters |
//! | has entries and no identity: it is *founding* | its founders, and nodes that have its data directory on record |
//! | has an identity | nodes with the same identity or none; a founding node only if it is a voter or on record |
//!
//! Both sides of a connection decide, and decide again when they get their first entry or their identity.

use std::collections::BTreeSet;

use raft_disk::internal::Witness;
use raft_disk::{AddressBook, Uid};
use raft_proto::{ConfState, NodeId};

use super::identity::Identity;

/// The facts about the cluster, as far as this node knows.
#[derive(Clone, Debug, Default)]
pub struct Known {
    pub(super) cluster: Option<Uid>,
    pub(super) book: AddressBook,
    voters: BTreeSet<NodeId>,
    /// The nodes from which the first entries can have come. Empty while there are no entries.
    founders: BTreeSet<NodeId>,
    /// Whether this node is a lone voter that still greets its members.
    pub(crate) is_undecided: bool,
    /// The processes that have a clone of a member's data directory.
    pub(crate) clones: BTreeSet<Uid>,
    pub(crate) witness: Witness,
    /// Whether this process has had a leader in the first group. No peer's word stops it from then on.
    pub(crate) has_had_leader: bool,
}

impl Known {
    /// Takes over a new configuration or book. Returns whether anything changed.
    pub fn set_members(&mut self, own: &Identity, state: &ConfState, book: &AddressBook) -> bool {
        let voters: BTreeSet<NodeId> = state.voters.iter().chain(&state.voters_outgoing).copied().collect();
        // A single voter will be the first leader, whose data directory gives the cluster its identity.
        let foreseen = voters.iter().eq([&own.id]).then_some(own.directory);
        let modified = self.book != *book || self.voters != voters;
        (self.cluster, self.book, self.voters) = (book.cluster().or(foreseen), book.clone(), voters);
        modified
    }

    /// Notes that this node has entries from one of these nodes. Returns whether any of them is new.
    pub fn add_founders(&mut self, founders: impl Iterator<Item = NodeId>) -> bool {
        let before = self.founders.len();
        self.founders.extend(founders);
        self.founders.len() > before
    }

    /// Returns whether this node has entries, but doesn't know the identity of their cluster.
    pub fn is_founding(&self) -> bool {
        self.cluster.is_none() && !self.founders.is_empty()
    }

    /// Returns the voters of a cluster that hasn't begun, as far as this node knows, or else none.
    pub(super) fn initial_voters(&self) -> Vec<NodeId> {
        let is_new = self.cluster.is_none() && self.founders.is_empty();
        self.voters.iter().copied().filter(|_| is_new).collect()
    }

    pub(crate) fn book(&self) -> &AddressBook {
        &self.book
    }

    /// Returns whether a peer has seen a later state of this node's data directory.
    pub(crate) fn is_older_than(&self, other: &Identity) -> bool {
        other.your_stamp.is_some_and(|seen| self.witness.lacks(seen))
    }

    pub(super) fn has_voter(&self, id: NodeId) -> bool {
        self.voters.contains(&id)
    }

    pub(super) fn has_founder(&self, id: NodeId) -> bool {
        self.founders.contains(&id)
    }

    /// Returns whether the entries of a node can be those of this cluster. A node that is added is a learner
    /// first, and its data directory is recorded only after it has connected.
    pub(super) fn has_member(&self, other: &Identity) -> bool {
        self.voters.contains(&other.id) || self.book.directory(other.id) == Some(other.directory)
    }

    /// Completes the identity that this node sends to another one.
    pub fn introduce(&self, own: &Identity, other: NodeId) -> Identity {
        Identity {
            cluster_uid: self.cluster,
            founding: self.is_founding(),
            initial_voters: self.initial_voters(),
            your_directory: self.book.directory(other),
            your_stamp: self.witness.seen(other),
            is_starting: !self.has_had_leader,
            ..own.clone()
        }
    }
}
