//! Stops the clocks of idle groups. Without ticks there are no heartbeats and no elections, so a node can
//! have thousands of groups that cost nothing.
//!
//! 1. Once its group has been quiet for a while, and all connected members have the same entries, a leader
//!    tells them and stops its clock.
//! 2. Each follower that has these entries stops its clock, too. Any other one continues, hears no
//!    heartbeats, and asks for votes. That wakes the leader.
//! 3. Every message and every request wakes a member. So does the loss of the connection to the leader's
//!    node, and a new connection, because that node may need entries.
//!
//! None of this can lose data or elect two leaders, because in Raft the clock only decides when an election
//! begins. Leases do rely on the clock. Therefore groups with
//! [`lease_reads`](raft_core::Config::lease_reads) never sleep.

use raft_core::{PeerStatus, RoleKind, Storage};
use raft_proto::{Index, NodeId, Term};

use super::Driver;
use crate::address_book::members;
use crate::group::GroupId;
use crate::machine::Machine;

/// Tells the members that the leader of this term stops its clock, and has entries up to this index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sleep {
    /// The leader's term.
    pub term: Term,
    /// The last index, which is committed.
    pub last: Index,
}

/// The clock of a group. All times are in ticks.
#[derive(Debug)]
pub(super) struct Clock {
    can_stop: bool,
    stopped: bool,
    /// The time of the last message or request.
    busy: u64,
    has_slept: bool,
    /// Whether the group has done nothing but start, and has finished that.
    is_unused: bool,
}

impl Clock {
    pub(super) fn new(can_stop: bool) -> Clock {
        Clock { can_stop, stopped: false, busy: 0, has_slept: false, is_unused: false }
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped
    }

    /// Notes a message or a request, which also starts the clock again.
    pub(super) fn wake(&mut self, now: u64) {
        (self.stopped, self.busy, self.is_unused) = (false, now, false);
    }

    /// Returns whether nothing has happened for this long.
    pub(super) fn is_quiet(&self, now: u64, pause: u64) -> bool {
        self.can_stop && now.saturating_sub(self.busy) >= pause
    }

    pub(super) fn stop(&mut self) {
        (self.stopped, self.has_slept) = (self.can_stop, true);
    }
}

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Puts the group to sleep if this node leads it and nothing has happened for two election timeouts. Call
    /// this before [`tick`](Driver::tick). If it returns something, pass that to [`sleep`](Driver::sleep) of
    /// the other members, and don't tick. After its start, a further group without writes sleeps as soon as
    /// its members have compared their digests.
    pub fn fall_asleep(&mut self) -> Option<Sleep> {
        let pause = if self.clock.is_unused { 1 } else { u64::from(self.election_ticks()).saturating_mul(2) };
        if !self.clock.is_quiet(self.ticks, pause) || self.raft.role() != RoleKind::Leader {
            return None;
        }
        let (term, last) = (self.raft.term(), self.raft.last_index());
        let has_all = |peer: &PeerStatus| {
            peer.id == self.raft.id()
                || !self.peers.connected.contains(&peer.id)
                || (peer.match_index == last && self.verdict_on(peer.id).is_none())
        };
        if self.roster.completed_in != term
            || self.owes_digests()
            || !self.is_settled()
            || !self.raft.progress().iter().all(has_all)
        {
            // Look again later.
            self.wake();
            return None;
        }
        self.stop_clock();
        Some(Sleep { term, last })
    }

    /// Handles a tick, after the leader policy has seen the reports.
    pub(super) fn notice_disuse(&mut self) {
        let (term, last) = (self.raft.term(), self.raft.last_index());
        let has_started = |id| {
            let report = if id == self.raft.id() { Some(&self.reporting.sent) } else { self.report_of(id) };
            self.digests.response(id, last).is_some()
                && report.is_some_and(|it| it.term == term && !it.catching_up)
        };
        self.clock.is_unused = self.group != GroupId::FIRST
            && !self.clock.has_slept
            && self.roster.proposed_at == last
            && members(&self.roster.conf_state).all(has_started);
    }

    /// Handles that the leader's group has fallen asleep.
    pub fn sleep(&mut self, leader: NodeId, sleep: Sleep) {
        let is_led = self.raft.leader() == Some(leader) && self.peers.connected.contains(&leader);
        let position = Sleep { term: self.raft.term(), last: self.raft.last_index() };
        if is_led && position == sleep && self.is_settled() {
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

    /// Returns whether nothing is left to do until the next message or request.
    fn is_settled(&self) -> bool {
        let last = self.raft.last_index();
        let waiting = self.waiting() > 0 || self.admin.is_waiting() || self.screening.is_busy();
        self.delivery.applied == last
            && self.disk.is_idle()
            && !self.disk.is_full()
            && !waiting
            && self.listing.is_idle()
            && !self.leadership.is_waiting()
            && self.admin.delayed.is_empty()
            && self.raft.transferee().is_none()
    }

    /// Returns whether the group's clock has stopped, so that it needs no ticks.
    pub fn is_asleep(&self) -> bool {
        self.clock.is_stopped()
    }

    /// Notes that something happens, and starts the clock if it has stopped.
    pub(super) fn wake(&mut self) {
        self.clock.wake(self.ticks);
    }
}
