//! Connects the parts that a node with many groups needs: their list and their bootstrap.

use futures_channel::oneshot;
use raft_core::StartError;
use raft_disk::{AddressBook, GroupId, GroupList};
use raft_proto::{ConfState, NodeId};

use super::Driver;
use super::setup::start_core;
use crate::parts::listing::{FirstGroup, GroupChanges};
use crate::parts::raft_ext::RaftExt;
use crate::parts::snapshots::offers::Offering;
use crate::request::admin::AdminError;

/// # The list of groups
///
/// Call these methods on the driver of the first group.
impl Driver {
    /// Returns the list as far as this node has applied it.
    pub(crate) fn groups(&self) -> &GroupList {
        &self.roster.book().groups
    }

    /// Returns whether the node has applied all entries that it knew as committed when it started.
    pub(crate) fn has_replayed(&self) -> bool {
        self.listing.has_replayed(self.delivery.applied())
    }

    /// Notes that a group has had a leader. Call this for [each stored group](crate::disk::LogReader::groups)
    /// before the first tick, and when a group's address book gets its [identity](AddressBook::cluster).
    pub(crate) fn on_group_begun(&mut self, group: GroupId) {
        self.listing.on_begun(group, &self.roster.book().groups);
    }

    /// Asks whether this node may bootstrap a group that [awaits that](Driver::await_bootstrap).
    /// [`group_changes`](Driver::group_changes) returns the decision.
    pub(crate) fn request_bootstrap(&mut self, group: GroupId, voters: Vec<NodeId>) {
        let first = FirstGroup::new(&self.raft, &self.roster, &self.peers, self.delivery.applied());
        self.listing.request_bootstrap(group, voters, &first);
    }

    pub(crate) fn check_room_for(&self, group: GroupId) -> Result<(), String> {
        self.listing.check_room_for(group, self.groups())
    }

    /// Deletes a group on all nodes. `answer` gets `Ok` once this node has applied that. Works on any member.
    pub(crate) fn delete_group(&mut self, group: GroupId, answer: oneshot::Sender<Result<(), AdminError>>) {
        if self.group != GroupId::FIRST {
            return drop(
                answer.send(Err(AdminError::Refused("only the first group deletes groups".to_owned()))),
            );
        }
        let first = FirstGroup::new(&self.raft, &self.roster, &self.peers, self.delivery.applied());
        self.listing.delete(group, answer, &first);
    }

    /// Returns the decisions since the last call. Call this after [`work`](Driver::work).
    pub(crate) fn group_changes(&mut self) -> Option<GroupChanges> {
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

impl Driver {
    /// Lets a group that was opened without voters wait for [`bootstrap`](Driver::bootstrap). Returns false,
    /// and does nothing, unless its log [is blank](LogReader::is_blank).
    ///
    /// Meanwhile the group ignores candidates, because a vote would make it join. It still joins a leader.
    pub(crate) fn await_bootstrap(&mut self) -> bool {
        self.awaits_bootstrap = self.raft.storage().log().is_blank();
        self.awaits_bootstrap
    }

    /// Returns whether the group still waits. It needs no ticks meanwhile.
    pub(crate) fn awaits_bootstrap(&self) -> bool {
        self.awaits_bootstrap
    }

    /// Ends the wait. Returns whether the group now has these voters. If there are none, or if a leader has
    /// contacted the node, it joins the group instead.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the core refuses the voters. The node then joins the group, too.
    pub(crate) fn bootstrap(&mut self, voters: Vec<NodeId>) -> Result<bool, StartError> {
        if !std::mem::take(&mut self.awaits_bootstrap) || voters.is_empty() {
            return Ok(false);
        }
        let (log, voters) = (self.raft.storage().log().clone(), ConfState::of_voters(voters));
        log.set_bootstrap(voters.clone());
        // The old core has handled no message, and has stored nothing.
        let storage =
            Offering::new(log.clone(), self.machine.profile().is_on_disk.then_some(self.delivery.applied()));
        let config = self.raft.inspect().config().clone();
        let applied = raft_core::SnapshotMetadata::of_state(self.raft.applied_index(), voters.clone());
        self.raft = start_core(config, applied, storage, self.commit_on_followers, &self.log)
            .inspect_err(|_| log.set_bootstrap(ConfState::default()))?;
        self.roster.bootstrap(voters);
        self.succession.plan_first_campaign(self.raft.id(), self.group, &self.roster, self.ticks);
        Ok(true)
    }
}
