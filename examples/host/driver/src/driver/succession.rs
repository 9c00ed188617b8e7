//! Replaces a leader that has disconnected, without waiting for an election timeout.
//!
//! The connections of a process close as soon as it ends. The other voters then ask for votes in turn, one
//! in each tick. A voter that still follows the leader ignores such a request, so the first ones only give up
//! the leader. The one that completes a majority wins. With a leader policy, the best voter gets that turn,
//! and a leader that has stepped down is replaced in the same way.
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
use crate::parts::leadership::favourite;
use crate::protocol::report::Report;

/// Whether this node replaces a lost leader early, and which one.
#[derive(Debug, Default)]
pub(super) struct Succession {
    is_enabled: bool,
    lost: Option<LostLeader>,
    /// The tick at which this node campaigns in a new group.
    first_campaign: Option<u64>,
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
    /// The voter that should win.
    favourite: Option<NodeId>,
}

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Elects another leader within a few ticks after the leader has disconnected, instead of after an
    /// election timeout. Call this on all nodes. It needs [`Config::pre_vote`](raft_core::Config::pre_vote).
    pub fn replace_lost_leaders(&mut self) {
        self.succession.is_enabled = true;
    }

    /// Spares a new group the election timeout. The voters take turns from group to group.
    pub(super) fn plan_first_campaign(&mut self) {
        let voters = &self.roster.conf_state.voters;
        let turn = (0..).zip(voters).find(|(turn, _)| *turn == self.group.0 % voters.len() as u64);
        // The others learn of the group at their next tick, and ignore candidates until then.
        self.succession.first_campaign =
            turn.filter(|(_, id)| **id == self.raft.id()).map(|_| self.ticks + 2);
    }

    /// Handles that a node has disconnected, before the core knows.
    pub(super) fn lose_leader(&mut self, id: NodeId) {
        if self.succession.is_enabled && self.raft.leader() == Some(id) {
            self.begin_succession(id, false);
        }
    }

    fn begin_succession(&mut self, leader: NodeId, has_ended: bool) {
        // Without pre-votes, a mistake would depose a leader that works.
        if !self.raft.config().pre_vote {
            return;
        }
        // The others judge this node by the report that they have.
        let report = |id| if id == self.raft.id() { Some(&self.reporting.sent) } else { self.report_of(id) };
        let heirs: Vec<_> = self.heirs(leader).map(|id| (id, report(id))).collect();
        let (term, favourite) = (self.raft.term(), favourite(&heirs));
        self.succession.lost = Some(LostLeader { leader, term, at: self.ticks, has_ended, favourite });
    }

    fn heirs(&self, leader: NodeId) -> impl Iterator<Item = NodeId> {
        self.roster.conf_state.voters.iter().copied().filter(move |id| *id != leader)
    }

    /// Returns this node's leader if that is no voter any more, and reports that it has stepped down.
    fn removed_leader(&self) -> Option<NodeId> {
        let leader = self.other_leader().filter(|id| !self.roster.conf_state.voters.contains(id))?;
        let report = self.report_of(leader).filter(|_| self.leadership.has_policy())?;
        (report.term == self.raft.term() && report.leader.is_none()).then_some(leader)
    }

    /// Handles a report before it replaces the last one. Both are needed, because a candidate also reports
    /// that its term has no leader.
    pub(super) fn notice_step_down(&mut self, from: NodeId, report: &Report) {
        let names = |report: &Report, leader| (report.term, report.leader) == (self.raft.term(), leader);
        if self.leadership.has_policy()
            && self.other_leader() == Some(from)
            && self.report_of(from).is_some_and(|last| names(last, Some(from)))
            && names(report, None)
        {
            self.begin_succession(from, true);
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
        if self.succession.first_campaign == Some(self.ticks) && self.raft.term() == Term::ZERO {
            // After a refusal, the election timeout applies.
            let _ = self.raft.campaign();
        }
        let Some(LostLeader { leader, term, at, has_ended, favourite }) = self.succession.lost else {
            if let Some(leader) = self.removed_leader() {
                self.begin_succession(leader, true);
            }
            return;
        };
        let elapsed = self.ticks.saturating_sub(at);
        let mut heirs: Vec<_> = self.heirs(leader).filter(|id| Some(*id) != favourite).collect();
        if let Some(favourite) = favourite {
            heirs.insert(heirs.len().min(self.roster.conf_state.voters.len() / 2), favourite);
        }
        let turns = heirs.len() as u64;
        let is_over = self.raft.term() != term
            || (self.peers.connected.contains(&leader) && !has_ended)
            || elapsed > u64::from(self.election_ticks()).saturating_add(turns);
        if is_over {
            self.succession.lost = None;
            return;
        }
        let turn = (1..).zip(heirs).find(|(_, id)| *id == self.raft.id()).map(|(turn, _)| turn);
        if turn.is_some_and(|turn| elapsed % turns == turn % turns) {
            // Refused while this node is bound by a promise.
            let _ = self.raft.campaign();
        }
    }
}
