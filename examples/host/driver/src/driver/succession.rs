//! Replaces a leader that has disconnected, without waiting for an election timeout.
//!
//! The connections of a process close as soon as it ends. The other voters then ask for votes in turn, one
//! in each tick. A voter that still follows the leader ignores such a request, so the first ones only give up
//! the leader. The one that completes a majority wins.
//!
//! The voters that hear from a leader protect it. So one that still works is replaced only if its connections
//! to a majority break together, and aren't back after a tick or two.
//!
//! After a [lease read](raft_core::ReadMode::Lease), the voters are bound by their promise to elect no other
//! leader for an election timeout. So they try for that long, and a little longer.

use raft_core::Storage;
use raft_proto::{NodeId, Term};

use super::Driver;
use crate::machine::Machine;

/// Whether this node replaces a lost leader early, and which one.
#[derive(Debug, Default)]
pub(super) struct Succession {
    is_enabled: bool,
    lost: Option<LostLeader>,
}

/// A leader that has disconnected.
#[derive(Clone, Copy, Debug)]
struct LostLeader {
    leader: NodeId,
    term: Term,
    /// The time at which it disconnected, in ticks.
    at: u64,
    /// Whether its process has ended. Then it leads no longer, even if its node connects again.
    has_ended: bool,
}

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Elects another leader within a few ticks after the leader has disconnected, instead of after an
    /// election timeout. Call this on all nodes. It needs [`Config::pre_vote`](raft_core::Config::pre_vote).
    pub fn replace_lost_leaders(&mut self) {
        self.succession.is_enabled = true;
    }

    /// Handles that a node has disconnected, before the core knows.
    pub(super) fn lose_leader(&mut self, id: NodeId) {
        // Without pre-votes, a mistake would depose a leader that works.
        let is_safe = self.succession.is_enabled && self.raft.config().pre_vote;
        if is_safe && self.raft.leader() == Some(id) {
            let term = self.raft.term();
            self.succession.lost = Some(LostLeader { leader: id, term, at: self.ticks, has_ended: false });
        }
    }

    /// Handles that a node runs a new process. Call this before [`on_connected`](Driver::on_connected).
    pub fn on_restarted(&mut self, id: NodeId) {
        if let Some(lost) = self.succession.lost.as_mut().filter(|lost| lost.leader == id) {
            lost.has_ended = true;
        }
    }

    /// Handles a tick.
    pub(super) fn replace_leader(&mut self) {
        let Some(LostLeader { leader, term, at, has_ended }) = self.succession.lost else { return };
        let elapsed = self.ticks.saturating_sub(at);
        let heirs = || (1..).zip(self.roster.conf_state.voters.iter().filter(|id| **id != leader));
        let turns = heirs().count() as u64;
        let is_over = self.raft.term() != term
            || (self.peers.connected.contains(&leader) && !has_ended)
            || elapsed > u64::from(self.election_ticks()).saturating_add(turns);
        if is_over {
            self.succession.lost = None;
            return;
        }
        let turn = heirs().find(|(_, id)| **id == self.raft.id()).map(|(turn, _)| turn);
        if turn.is_some_and(|turn| elapsed % turns == turn % turns) {
            // Refused while this node is bound by a promise.
            let _ = self.raft.campaign();
        }
    }
}
