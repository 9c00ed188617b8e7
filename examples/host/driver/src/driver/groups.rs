//! Connects the parts that a node with many groups needs: their list, their bootstrap and their sleep.

use raft_core::{StartError, Storage};
use raft_proto::{ConfState, NodeId};

use super::setup::start_core;
use super::{AdminError, Consent, Driver, GroupChanges, Offering, Sleep};
use crate::address_book::AddressBook;
use crate::address_book::group_list::GroupList;
use crate::disk::LogReader;
use crate::group::GroupId;
use crate::machine::Machine;
use crate::oneshot;
use crate::parts::listing::FirstGroup;
use crate::parts::raft_ext::RaftExt;

/// # The list of groups
///
/// Call these methods on the driver of the first group.
impl<M: Machine, S: Storage> Driver<M, S> {
    /// Returns the list as far as this node has applied it.
    pub fn groups(&self) -> &GroupList {
        &self.roster.book().groups
    }

    /// Returns whether the node has applied all entries that it knew as committed when it started.
    pub fn has_replayed(&self) -> bool {
        self.listing.has_replayed(self.delivery.applied())
    }

    /// Notes that a group has had a leader. Call this for [each stored group](crate::disk::LogReader::groups)
    /// before the first tick, and when a group's address book gets its [identity](AddressBook::cluster).
    pub fn on_group_begun(&mut self, group: GroupId) {
        if self.listing.on_begun(group, &self.roster.book().groups) {
            self.wake();
        }
    }

    /// Asks whether this node may bootstrap a group that [awaits that](Driver::await_bootstrap).
    /// [`group_changes`](Driver::group_changes) returns the decision.
    pub fn request_bootstrap(&mut self, group: GroupId, voters: Vec<NodeId>, consent: Consent) {
        let first = FirstGroup::new(&self.raft, &self.roster, &self.peers, self.delivery.applied());
        if self.listing.request_bootstrap(group, voters, consent, &first) {
            self.wake();
        }
    }

    /// Deletes a group on all nodes. `answer` gets `Ok` once this node has applied that. Works on any member.
    pub fn delete_group(&mut self, group: GroupId, answer: oneshot::Sender<Result<(), AdminError>>) {
        let first = FirstGroup::new(&self.raft, &self.roster, &self.peers, self.delivery.applied());
        if self.listing.delete(group, answer, &first) {
            self.wake();
        }
    }

    /// Returns the decisions since the last call. Call this after [`work`](Driver::work).
    pub fn group_changes(&mut self) -> Option<GroupChanges> {
        self.listing.take_changes()
    }

    pub(super) fn maintain_list(&mut self) {
        if self.group != GroupId::FIRST || !self.has_replayed() {
            return;
        }
        let first = FirstGroup::new(&self.raft, &self.roster, &self.peers, self.delivery.applied());
        self.listing.tick(&first, &self.raft, self.ticks, &mut self.outbox);
        let is_busy = self.is_change_pending() || self.transfers.has_delayed();
        if !self.raft.leads() || !self.raft.inspect().has_applied_in_term() || is_busy {
            return;
        }
        // The pause lets a follower compare the lists too, and send its own.
        let is_stable = self.membership.stable_for(self.ticks) > self.raft.timeouts(2);
        if let Some(groups) = self.listing.proposal(is_stable, &first, &self.log) {
            let facts = AddressBook { groups, ..AddressBook::default() };
            let _ = self.membership.propose_facts(&facts, &mut self.raft, self.ticks);
        }
    }
}

impl<M: Machine> Driver<M, Offering<LogReader>> {
    /// Lets a group that was opened without voters wait for [`bootstrap`](Driver::bootstrap). Returns false,
    /// and does nothing, unless its log [is blank](LogReader::is_blank).
    ///
    /// Meanwhile the group ignores candidates, because a vote would make it join. It still joins a leader.
    pub fn await_bootstrap(&mut self) -> bool {
        self.awaits_bootstrap = self.raft.storage().log().is_blank();
        self.awaits_bootstrap
    }

    /// Returns whether the group still waits. It needs no ticks meanwhile.
    pub fn awaits_bootstrap(&self) -> bool {
        self.awaits_bootstrap
    }

    /// Ends the wait. Returns whether the group now has these voters. If there are none, or if a leader has
    /// contacted the node, it joins the group instead.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the core refuses the voters. The node then joins the group, too.
    pub fn bootstrap(&mut self, voters: Vec<NodeId>) -> Result<bool, StartError> {
        if !std::mem::take(&mut self.awaits_bootstrap) || voters.is_empty() {
            return Ok(false);
        }
        let (log, voters) = (self.raft.storage().log().clone(), ConfState::of_voters(voters));
        log.set_bootstrap(voters.clone());
        // The old core has handled no message, and has stored nothing.
        let storage = Offering::new(log.clone(), M::IS_ON_DISK.then_some(self.delivery.applied()));
        self.raft = start_core(self.raft.inspect().config().clone(), storage, &self.log)
            .inspect_err(|_| log.set_bootstrap(ConfState::default()))?;
        self.roster.bootstrap(voters);
        self.succession.plan_first_campaign(self.raft.id(), self.group, &self.roster, self.ticks);
        Ok(true)
    }
}

/// # Sleep
impl<M: Machine, S: Storage> Driver<M, S> {
    /// Puts the group to sleep if this node leads it and nothing has happened for two election timeouts. Call
    /// this before [`tick`](Driver::tick). If it returns something, pass that to [`sleep`](Driver::sleep) of
    /// the other members, and don't tick. After its start, a further group without writes sleeps as soon as
    /// its members have compared their digests.
    pub fn fall_asleep(&mut self) -> Option<Sleep> {
        if !self.clock.is_due(&self.raft, self.ticks) {
            return None;
        }
        let owes_digests =
            self.divergence.is_enabled() && self.digests.owes_round(self.raft.inspect().last_index());
        let is_healthy =
            |id| self.verdict_on(id).is_none() && !self.peers.report(id).is_some_and(|it| it.unreadable);
        if self.membership.is_book_complete(self.raft.term())
            && !owes_digests
            && self.is_settled()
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
    pub fn sleep(&mut self, leader: NodeId, sleep: Sleep) {
        if sleep.is_current(leader, &self.raft, &self.peers) && self.is_settled() {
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
        let last = self.raft.inspect().last_index();
        let waiting = self.waiting() > 0 || self.has_admin_requests() || self.screening.is_busy();
        self.delivery.applied() == last
            && self.disk.is_idle()
            && !self.disk.is_full()
            // Only ticks end this problem.
            && !self.disk.is_unreadable(self.raft.storage(), self.ticks)
            && !waiting
            && self.listing.is_idle()
            && !self.leadership.is_waiting()
            && !self.transfers.has_delayed()
            && self.raft.inspect().transferee().is_none()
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
