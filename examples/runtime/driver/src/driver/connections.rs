//! Tells the parts about the connections of the other nodes, and about their reports.

use raft_disk::{AddressBook, GroupId, Uid};
use raft_proto::{ConfState, NodeId};

use super::Driver;
use crate::health::ProblemKind;
use crate::parts::leadership::succession::has_stepped_down;
use crate::parts::raft_ext::RaftExt;
use crate::protocol::relay::Relay;
use crate::protocol::report::Report;

/// # The other nodes
impl Driver {
    /// Handles that a node has connected, which has this data directory.
    pub(crate) fn on_connected(&mut self, id: NodeId, directory: Uid) {
        self.reporting.send_soon();
        let is_new = self.peers.set_connected(id);
        if self.peers.set_directory(id, directory) {
            self.membership.review_book();
        }
        if is_new {
            // The address and the directory of a node count only while it is connected.
            let book = self.roster.book();
            let has_moved = self.peers.address(id).is_some_and(|addr| book.addr(id) != Some(addr));
            if has_moved || book.directory(id).is_some_and(|recorded| recorded != directory) {
                self.membership.review_book();
            }
            self.digests.hurry();
            self.wake();
        }
    }

    /// Handles that a node which connects knows the commands up to this version. Nodes of which this isn't
    /// reported know the first version.
    pub(crate) fn knows_commands(&mut self, id: NodeId, version: u32) {
        if self.peers.set_commands(id, version) {
            self.membership.review_book();
        }
    }

    /// Handles that a node responds at this address, which a leader records for all members.
    pub(crate) fn knows_address(&mut self, id: NodeId, process: Uid, addr: &str) {
        if self.peers.set_address(id, process, addr) {
            self.membership.review_book();
        }
    }

    /// Handles that this process of a node connects. The address of an earlier one would undo a move.
    pub(crate) fn forget_earlier_address(&mut self, id: NodeId, process: Uid) {
        self.peers.keep_address_of(id, process);
    }

    /// Handles that a node runs a new process. Call this before [`on_connected`](Driver::on_connected).
    pub(crate) fn on_restarted(&mut self, id: NodeId) {
        self.succession.on_restarted(id);
        self.forwarding.on_restarted(id);
    }

    /// Handles that a node has no connection to this one any more.
    pub(crate) fn on_disconnected(&mut self, id: NodeId) {
        let was_connected = self.peers.set_disconnected(id);
        if was_connected {
            if self.raft.leader() == Some(id) {
                self.begin_succession(id, false);
            }
            self.forwarding.on_lost(id);
            self.divergence.on_disconnected(id);
            self.digests.on_disconnected(id);
            self.judge_digests();
        }
        // A leader must notice if it has lost its majority.
        if was_connected && [Some(id), Some(self.raft.id())].contains(&self.raft.leader()) {
            self.wake();
        }
        if self.is_asleep() {
            self.send_report();
        }
    }

    /// Handles that a message to this peer was dropped, or that its connection failed.
    pub(crate) fn unreachable(&mut self, peer: NodeId) {
        self.peers.on_unreachable(peer);
        self.raft.report_unreachable(peer);
    }

    pub(super) fn on_report(&mut self, from: NodeId, report: Box<Report>) {
        // Only the node that is ahead replies, so two nodes never keep replying to each other.
        if self.group != GroupId::FIRST
            && self.delivery.applied() > report.commit
            && !self.raft.membership().contains(from)
        {
            let reply = Report { verdicts: vec![(from, ProblemKind::NotMember)], ..self.own_report() };
            self.outbox.push((from, Relay::Report(Box::new(reply))));
        }
        if self.leadership.has_policy() && has_stepped_down(from, &report, &self.raft, &self.peers) {
            self.begin_succession(from, true);
        }
        // A follower needs this leader's report before its first entry.
        if self.raft.leads()
            && report.commit.is_zero()
            && report.voters.is_some()
            && report.leader != Some(from)
        {
            self.report_to(from);
        }
        self.capacities.set(from, report.capacity);
        self.peers.on_report(from, report, self.ticks);
        self.divergence.on_voters_compared(self.voters_mismatch(), &self.roster, &self.log);
    }

    /// Returns the last report of another node, unless that node has disconnected since.
    pub(crate) fn report_of(&self, id: NodeId) -> Option<&Report> {
        self.peers.report(id)
    }

    /// Returns the members and their addresses, if they changed since the last call.
    pub(crate) fn changed_members(&mut self) -> Option<(&ConfState, &AddressBook)> {
        self.roster.take_changed()
    }

    /// Returns the nodes from which this node's entries can come, if it has entries and doesn't know the
    /// identity of their cluster yet. A node that joins has no cluster of its own, so it returns `None`.
    pub(crate) fn founders(&self) -> Option<impl Iterator<Item = NodeId>> {
        let is_founding = self.roster.book().cluster.is_none()
            && !self.roster.conf_state().voters.is_empty()
            && !self.raft.inspect().basic_status().last.is_zero();
        // After the loss of a disk, the leader may be a member that this node doesn't know yet.
        is_founding.then(|| self.roster.members().chain(self.raft.leader()))
    }
}
