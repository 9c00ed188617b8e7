//! Stops the clock of a group while no part needs ticks.

use raft_core::{RoleKind, Storage};
use raft_disk::GroupId;
use raft_proto::NodeId;

use super::Driver;
use crate::parts::part::{Moment, Part};
use crate::parts::raft_ext::RaftExt;
use crate::protocol::sleep::Sleep;

/// # Sleep
impl Driver {
    /// Puts the group to sleep if this node leads it and nothing has happened for two election timeouts. Call
    /// this before [`tick`](Driver::tick). If it returns something, pass that to [`sleep`](Driver::sleep) of
    /// the other members, and don't tick. After its start, a further group without writes sleeps as soon as
    /// its members have compared their digests.
    pub(crate) fn fall_asleep(&mut self) -> Option<Sleep> {
        if !self.clock.is_due(&self.raft, self.ticks) {
            return None;
        }
        let is_healthy =
            |id| self.verdict_on(id).is_none() && !self.peers.report(id).is_some_and(|it| it.unreadable);
        if !self.needs_ticks()
            && let Some(sleep) = Sleep::of_leader(&self.raft, &self.peers, is_healthy)
        {
            self.stop_clock();
            return Some(sleep);
        }
        // Look again later.
        self.wake();
        None
    }

    /// Handles a tick, after the leader policy has seen the reports.
    pub(super) fn notice_disuse(&mut self) {
        let (term, last) = (self.raft.term(), self.raft.inspect().last_index());
        let has_started = |id| {
            let report =
                if id == self.raft.id() { Some(self.reporting.sent()) } else { self.peers.report(id) };
            self.digests.response(id, last).is_some()
                && report.is_some_and(|it| it.term == term && !it.catching_up)
        };
        self.clock.tick(|| {
            self.group != GroupId::FIRST
                && self.membership.proposed_at() == last
                && self.roster.members().all(has_started)
        });
    }

    /// Handles that the leader's group has fallen asleep.
    pub(crate) fn sleep(&mut self, leader: NodeId, sleep: Sleep) {
        self.clock.on_notice(leader);
        if sleep.is_current(leader, &self.raft, &self.peers) && !self.needs_ticks() {
            self.stop_clock();
        }
    }

    fn stop_clock(&mut self) {
        self.reporting.send_soon();
        self.send_report();
        self.clock.stop();
        // Most groups of a process may be asleep.
        self.raft.shrink_to_fit();
        self.callers.shrink_to_fit();
        self.mailbox.shrink_to_fit();
        self.delivery.shrink_to_fit();
    }

    /// Asks the core and each part. The pattern names all fields, so a part that isn't asked doesn't compile.
    #[deny(unused_variables)]
    fn needs_ticks(&self) -> bool {
        let Driver {
            group: _,
            raft,
            commit_on_followers: _,
            ticks,
            outbox: _,
            log: _,
            machine: _,
            mailbox: _,
            raised: _,
            capacities: _,
            clock: _,
            awaits_bootstrap: _,
            callers,
            roster,
            peers,
            disk,
            forwarding,
            screening,
            trace,
            delivery,
            snapshots,
            late_snapshot,
            membership,
            barrier,
            upgrades,
            divergence,
            digests,
            leadership,
            transfers,
            succession,
            stages,
            machine_health,
            reporting,
            listing,
            timing: _,
        } = self;
        let parts: &[&dyn Part] = &[
            roster,
            peers,
            disk,
            forwarding,
            screening,
            trace,
            delivery,
            snapshots,
            late_snapshot,
            membership,
            barrier,
            upgrades,
            divergence,
            digests,
            leadership,
            transfers,
            succession,
            stages,
            machine_health,
            reporting,
            listing,
        ];
        let at = Moment {
            now: *ticks,
            leads: raft.leads(),
            term: raft.term(),
            first: raft.storage().first_index().ok(),
            last: raft.inspect().last_index(),
            detects_divergence: divergence.is_enabled(),
        };
        matches!(raft.role(), RoleKind::PreCandidate | RoleKind::Candidate)
            || raft.inspect().transferee().is_some()
            || callers.write_count() > 0
            || callers.reads().next().is_some()
            || parts.iter().any(|part| part.needs_ticks(&at))
    }

    /// Returns whether the group's clock has stopped, so that it needs no ticks.
    pub(crate) fn is_asleep(&self) -> bool {
        self.clock.is_stopped() && !self.needs_ticks()
    }

    /// Starts a stopped clock if an input has given a part something to do.
    pub(super) fn wake_if_needed(&mut self) {
        if self.clock.is_stopped() && self.needs_ticks() {
            self.wake();
        }
    }

    /// Notes traffic, which postpones the sleep or ends it. A part that has work needn't call this.
    pub(super) fn wake(&mut self) {
        self.clock.wake(self.ticks);
    }
}
