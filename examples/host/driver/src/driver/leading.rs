//! Gives the [policy](crate::parts::leadership) its facts, and starts the transfers that it decides.

use std::time::Duration;

use raft_core::{PeerState, PeerStatus, RoleKind, Storage};
use raft_proto::NodeId;
use slog::{info, warn};

use super::Driver;
use super::reporting::Reporting;
use crate::health::ProblemKind;
use crate::machine::Machine;
use crate::parts::leadership::{Follower, LeaderPolicy, Reason, Situation};
use crate::protocol::report::Report;

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Lets a policy choose the leader. Call this before the first tick, with the length of a tick.
    ///
    /// The policy needs [`knows_protocol`](Driver::knows_protocol), and notices a slow disk only with
    /// [`set_sync_time`](Driver::set_sync_time).
    pub fn set_leader_policy(&mut self, policy: LeaderPolicy, tick: Duration) {
        self.leadership.set_policy(policy, tick);
    }

    /// Notes the time since any fixed moment. Call this before each [`tick`](Driver::tick) if groups sleep,
    /// because otherwise the pauses of a [`LeaderPolicy`] pass only while the group is awake.
    pub fn set_uptime(&mut self, uptime: Duration) {
        self.leadership.set_uptime(uptime);
    }

    /// Handles a tick: transfers leadership if another node should lead.
    pub(super) fn review_leadership(&mut self, own: &Report) {
        if self.leadership.tick(self.raft.role() == RoleKind::Leader, own, self.reporting.all()) {
            self.transfer_if_due(own);
        }
    }

    /// Starts a transfer if the policy decides on one. This node must lead.
    pub(super) fn transfer_if_due(&mut self, own: &Report) {
        let peers = self.raft.progress();
        let sends_snapshot = peers.iter().any(|peer| matches!(peer.state, PeerState::Snapshot { .. }));
        let situation = Situation {
            own,
            durable: self.raft.basic_status().durable,
            is_write_late: self.disk.wait(self.ticks) > self.election_ticks().into(),
            applying: self.machine_health.applying,
            is_transferring: self.raft.transferee().is_some(),
            is_occupied: sends_snapshot || self.admin.is_waiting() || self.is_change_pending(),
            followers: self.followers(&peers, &self.reporting),
        };
        let decided = self.leadership.decide(&situation);
        let Some((to, reason)) = decided.filter(|(to, _)| self.raft.transfer_leader(*to).is_ok()) else {
            return;
        };
        let to = to.get();
        match reason {
            Reason::Priority => info!(self.log, "transferring leadership to a preferred node"; "to" => to),
            Reason::Stuck => {
                warn!(self.log, "transferring leadership because the state machine is stuck"; "to" => to,
                    "applied" => own.applied.get());
            }
            Reason::Full | Reason::Stalled | Reason::Unreadable | Reason::Slow => {
                warn!(self.log, "transferring leadership because of the disk"; "to" => to,
                    "full" => own.disk_full, "reason" => ?reason, "sync" => ?own.sync.typical());
            }
        }
    }

    /// Returns the policy's choice for a transfer without a target.
    pub(super) fn successor(&self) -> Option<NodeId> {
        self.leadership.best(self.followers(&self.raft.progress(), &self.reporting).iter())
    }

    /// Returns the peers that could take over.
    pub(super) fn followers<'a>(&self, peers: &[PeerStatus], reports: &'a Reporting) -> Vec<Follower<'a>> {
        let since = self.ticks.saturating_sub(self.election_ticks().into());
        let is_available = |peer: &PeerStatus| {
            if !self.leadership.has_policy() {
                return peer.recently_active;
            }
            // The core's flag has a gap after each quorum check.
            self.peers.last_active.get(&peer.id).is_some_and(|at| *at >= since)
                && self.peers.connected.contains(&peer.id)
                && self.roster.conf_state.voters.contains(&peer.id)
        };
        let voters = peers.iter().filter(|it| it.id != self.raft.id() && !it.is_learner && it.caught_up);
        let (links, mut served) = (reports.links(), Vec::from_iter(peers.iter().map(|it| it.id)));
        served.retain(|id| self.verdict_on(*id) != Some(ProblemKind::Isolated));
        let can_win = |id| self.raft.membership().voters().is_quorum(|voter| !links.is_down(id, voter));
        let follower = |&PeerStatus { id, match_index: matched, .. }: &PeerStatus| Follower {
            id,
            matched,
            stranded: links.missing(id, &served),
            report: reports.of(id),
        };
        voters.filter(|it| is_available(it) && can_win(it.id)).map(follower).collect()
    }
}
