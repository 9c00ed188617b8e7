//! Keeps track of the other nodes: their connections, data directories and versions. The leader records the
//! last two in the log.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{ConfChangeProposal, ProposeError, Storage};
use raft_proto::{ConfChangeKind, ConfChangeSingle, ConfChangeV2, NodeId, Term};

use super::Driver;
use super::versions::Versions;
use crate::address_book::{AddressBook, Uid, members};
use crate::machine::Machine;

/// The other nodes, as this one has seen them since its start.
#[derive(Debug, Default)]
pub(super) struct Peers {
    /// The data directory of this node, and of each that has connected.
    pub(super) directories: BTreeMap<NodeId, Uid>,
    pub(super) versions: Versions,
    /// The nodes that are connected to this one.
    pub(super) connected: BTreeSet<NodeId>,
    /// The tick of the last message from each node.
    pub(super) last_active: BTreeMap<NodeId, u64>,
    /// The last reason for refusing a message, for each node.
    pub(super) refusals: BTreeMap<NodeId, String>,
}

impl Peers {
    /// Starts with this node's own data directory and version of commands.
    pub(super) fn new(id: NodeId, directory: Uid, commands: u32) -> Peers {
        let mut peers = Peers { directories: BTreeMap::from([(id, directory)]), ..Peers::default() };
        peers.versions.told(id, commands);
        peers
    }
}

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Handles that a node has connected, which has this data directory.
    pub fn on_connected(&mut self, id: NodeId, directory: Uid) {
        let is_new = self.peers.connected.insert(id);
        if self.peers.directories.insert(id, directory) != Some(directory) {
            self.roster.completed_in = Term::ZERO;
        }
        if is_new {
            self.digests.hurry();
            self.wake();
        }
    }

    /// Handles that a node which connects knows the commands up to this version. Nodes of which this isn't
    /// reported know the first version.
    pub fn knows_commands(&mut self, id: NodeId, version: u32) {
        if self.peers.versions.told(id, version) {
            self.roster.completed_in = Term::ZERO;
            self.wake();
        }
    }

    /// Handles that a node has no connection to this one any more.
    pub fn on_disconnected(&mut self, id: NodeId) {
        let was_connected = self.peers.connected.remove(&id);
        if was_connected {
            self.lose_leader(id);
            self.forwarding.on_lost(id);
            self.reporting.on_disconnected(id);
            self.divergence.on_disconnected(id);
            self.forget_digest(id);
        }
        // A leader must notice if it has lost its majority.
        if was_connected && [Some(id), Some(self.raft.id())].contains(&self.raft.leader()) {
            self.wake();
        }
        if self.is_asleep() {
            self.send_report();
        }
    }

    /// Returns the other members that aren't connected to this node.
    pub(super) fn disconnected(&self) -> BTreeSet<NodeId> {
        let others = members(&self.roster.conf_state).filter(|id| *id != self.raft.id());
        others.filter(|id| !self.peers.connected.contains(id)).collect()
    }

    /// Sets the version of commands that members know until they report their own.
    pub fn assume_command_version(&mut self, version: u32) {
        self.peers.versions.assumed = version;
    }

    /// Lets the version of commands rise without the members that have never connected to a leader.
    pub fn upgrade_without_absent_members(&mut self) {
        self.peers.versions.ignores_absent = true;
    }

    /// The earlier name of [`on_connected`](Driver::on_connected).
    #[deprecated(note = "renamed to `on_connected`")]
    pub fn met(&mut self, id: NodeId, directory: Uid) {
        self.on_connected(id, directory);
    }

    /// The earlier name of [`on_disconnected`](Driver::on_disconnected).
    #[deprecated(note = "renamed to `on_disconnected`")]
    pub fn left(&mut self, id: NodeId) {
        self.on_disconnected(id);
    }

    /// Proposes an identity for a new cluster, the data directories of members that connected for the first
    /// time, and a later version of commands once all members know it.
    pub(super) fn complete_address_book(&mut self) {
        let term = self.raft.term();
        let busy = self.is_change_pending() || self.raft.transferee().is_some();
        if !self.raft.has_applied_in_term() || self.roster.completed_in == term || busy {
            return;
        }
        let mut missing = AddressBook::default();
        self.add_identities(&mut missing);
        self.add_formats(&mut missing);
        if missing == AddressBook::default()
            || matches!(self.propose_facts(&missing), Ok(ConfChangeProposal::Appended { .. }))
        {
            self.roster.completed_in = term;
        }
    }

    /// Proposes a membership change that only carries these facts.
    pub(super) fn propose_facts(&mut self, facts: &AddressBook) -> Result<ConfChangeProposal, ProposeError> {
        let own = ConfChangeSingle { kind: ConfChangeKind::Update, node: Some(self.raft.id()) };
        let change = ConfChangeV2 { changes: vec![own], context: facts.encode(), ..ConfChangeV2::default() };
        let proposal = self.raft.propose_conf_change(change)?;
        if let ConfChangeProposal::Appended { index, .. } = proposal {
            self.roster.on_change_proposed(index, self.ticks);
        }
        Ok(proposal)
    }

    /// Adds the identities that the address book lacks to a change.
    pub(super) fn add_identities(&self, change: &mut AddressBook) {
        if self.roster.book.cluster.is_none() {
            // The cluster gets the identity of its first leader's data directory.
            change.cluster = self.peers.directories.get(&self.raft.id()).copied();
        }
        for member in members(&self.roster.conf_state) {
            let (known, found) =
                (self.roster.book.directories.get(&member.get()), self.peers.directories.get(&member));
            if let Some(directory) =
                found.filter(|found| Some(*found) != known && !self.roster.book.retired.contains(found))
            {
                // raft-core protects the cluster from what the old one had promised.
                change.renewed.insert(member.get());
                change.directories.insert(member.get(), *directory);
            }
        }
    }

    /// Returns the nodes from which this node's entries can come, if it has entries and doesn't know the
    /// identity of their cluster yet. A node that joins has no cluster of its own, so it returns `None`.
    pub fn founders(&self) -> Option<impl Iterator<Item = NodeId>> {
        let is_founding = self.roster.book.cluster.is_none()
            && !self.roster.conf_state.voters.is_empty()
            && !self.raft.basic_status().last.is_zero();
        // After the loss of a disk, the leader may be a member that this node doesn't know yet.
        is_founding.then(|| members(&self.roster.conf_state).chain(self.raft.leader()))
    }

    /// Handles that a message to this peer was dropped, or that its connection failed.
    pub fn unreachable(&mut self, peer: NodeId) {
        self.peers.last_active.remove(&peer);
        self.raft.report_unreachable(peer);
    }
}
