//! Connects membership changes, upgrades and the choice of the leader, which must wait for each other.

use std::time::Duration;

use futures_channel::oneshot::Sender;
use raft_core::{PeerState, PeerStatus};
use raft_disk::AddressBook;
use raft_proto::{ConfChangeKind, ConfChangeSingle, ConfChangeV2, Index, NodeId};
use slog::{info, warn};

use super::Driver;
use crate::health::ProblemKind;
use crate::parts::leadership::followers::{Follower, followers};
use crate::parts::leadership::succession::removed_leader;
use crate::parts::leadership::{Reason, Situation};
use crate::parts::membership::steps::SetMember;
use crate::parts::membership::{add_identities, checks};
use crate::parts::peers::Peers;
use crate::parts::raft_ext::RaftExt;
use crate::parts::upgrades::Formats;
use crate::protocol::report::Report;
use crate::request::admin::{AdminError, Change, Changed, Transfer};

/// # Members and upgrades
impl Driver {
    /// Adds a member, or changes its role or address. A new voter is a learner until it has caught up.
    pub(crate) fn set_member(&mut self, request: SetMember) {
        if !self.raft.leads() {
            return drop(request.answer.send(Err(AdminError::NotLeader)));
        }
        let read = self.membership.set_member(request, self.ticks);
        self.read(vec![read]);
    }

    /// Proposes a membership change. Unless it is forced, most of the next voters must respond, because
    /// otherwise the cluster would stop, and new members must know the commands that the others write.
    pub(crate) fn change(&mut self, change: Change) {
        self.membership.propose(change, &mut self.raft, &self.roster, &self.peers, self.ticks);
    }

    /// Explains why this leader would refuse these changes. It can't tell while another is in progress.
    pub(crate) fn objection_to(&mut self, changes: &[ConfChangeSingle]) -> Option<String> {
        if self.is_change_pending() {
            return None;
        }
        let change = ConfChangeV2 { changes: changes.to_vec(), ..ConfChangeV2::default() };
        let why = match self.raft.membership().apply(&change) {
            Ok(_) => checks::objection(changes, &self.raft, &self.roster, &self.peers, self.ticks)?,
            Err(error) => error.to_string(),
        };
        // A sleeping leader doesn't notice that a member responds again.
        self.wake();
        Some(why)
    }

    /// Returns whether one of these nodes is a member, or may become one by an entry in the log. Returns
    /// `None` if this node is no member itself, and so may have missed any change.
    pub(crate) fn lists_any(&self, nodes: &[NodeId]) -> Option<bool> {
        let lists_any = || self.knows_of_any(nodes) || checks::will_add(nodes, &self.raft).is_none();
        self.roster.contains(self.raft.id()).then(lists_any)
    }

    /// Returns whether one of these nodes is a member, or a known entry in the log adds it.
    pub(crate) fn knows_of_any(&self, nodes: &[NodeId]) -> bool {
        nodes.iter().any(|id| self.roster.contains(*id)) || checks::will_add(nodes, &self.raft) == Some(true)
    }

    pub(super) fn is_change_pending(&self) -> bool {
        self.membership.is_pending(&self.roster, self.delivery.applied())
    }

    pub(super) fn has_admin_requests(&self) -> bool {
        self.membership.is_waiting() || self.transfers.is_waiting()
    }

    /// Proposes an identity for a new cluster, the data directories of members that connected for the first
    /// time, new addresses, and a later version of commands once all members know it.
    pub(super) fn complete_address_book(&mut self) {
        let term = self.raft.term();
        let busy = self.is_change_pending() || self.raft.inspect().transferee().is_some();
        if !self.raft.inspect().has_applied_in_term() || self.membership.is_book_complete(term) || busy {
            return;
        }
        let mut missing = AddressBook::default();
        add_identities(&mut missing, self.raft.id(), &self.roster, &self.peers);
        missing.addrs = self.peers.unrecorded_addresses(self.raft.id(), &self.roster);
        self.upgrades.add_formats(&mut missing, &self.roster, &self.peers);
        self.membership.complete_book(&missing, &mut self.raft, self.ticks);
    }

    /// Records in the log that no leader may enable new commands until
    /// [`confirm_upgrade`](Driver::confirm_upgrade). Call this on the leader of the first group.
    pub(crate) fn hold_upgrade(&mut self, answer: Sender<Result<Changed, AdminError>>) {
        self.propose_upgrade(self.upgrades.hold(self.raft.leads()), answer);
    }

    /// Ends a hold, and enables the commands that the members know. Refuses unless all have announced the
    /// same version. Call this on the leader of the first group.
    pub(crate) fn confirm_upgrade(&mut self, answer: Sender<Result<Changed, AdminError>>) {
        self.propose_upgrade(self.upgrades.confirm(self.raft.leads(), &self.roster, &self.peers), answer);
    }

    fn propose_upgrade(
        &mut self,
        facts: Result<AddressBook, AdminError>,
        answer: Sender<Result<Changed, AdminError>>,
    ) {
        let changes = vec![ConfChangeSingle { kind: ConfChangeKind::Update, node: Some(self.raft.id()) }];
        match facts {
            Ok(book) => self.change(Change { changes, book, force: true, answer }),
            Err(error) => drop(answer.send(Err(error))),
        }
    }

    /// Returns the formats that this group has enabled.
    pub(crate) fn formats(&self) -> Formats {
        Formats::of(self.roster.book())
    }

    /// Keeps a further group from enabling more than the [`formats`](Driver::formats) of the node's first
    /// group, so that one hold covers all groups. Call this at the start, and when those change.
    pub(crate) fn limit_formats(&mut self, first: Formats) {
        if self.upgrades.set_limit(first) {
            self.membership.review_book();
        }
    }
}

/// # The leader
impl Driver {
    /// Starts an election now, as if the election timeout had passed.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if this node leads already or may not campaign.
    pub(crate) fn campaign(&mut self) -> Result<(), AdminError> {
        self.raft.campaign().map_err(|error| AdminError::Refused(error.to_string()))
    }

    /// Starts a leadership transfer. The next leader must have applied the last membership change, so the
    /// transfer waits for two heartbeats after it. It waits up to an election timeout for a change in
    /// progress.
    #[cfg(test)]
    pub(crate) fn transfer(&mut self, transfer: Transfer) {
        self.transfer_for(self.raft.id(), transfer);
    }

    /// Starts a transfer that the node `asker` has requested.
    pub(crate) fn transfer_for(&mut self, asker: NodeId, transfer: Transfer) {
        let heartbeats = u64::from(self.raft.inspect().config().heartbeat_ticks.saturating_mul(2));
        let pause = if self.is_change_pending() { self.raft.timeouts(1) } else { heartbeats };
        if self.membership.proposed_at() > Index::ZERO && self.membership.stable_for(self.ticks) <= pause {
            self.transfers.delay(asker, transfer);
        } else {
            let followers = self.followers(&self.raft.inspect().progress(), &self.peers);
            let to = transfer.to.or_else(|| self.leadership.successor(&followers, asker));
            self.transfers.start(Transfer { to, ..transfer }, &mut self.raft);
        }
    }

    /// Notes the time since any fixed moment. Call this before each [`tick`](Driver::tick) if groups sleep,
    /// because otherwise the pauses of a [`LeaderPolicy`](super::LeaderPolicy) pass only while the group is
    /// awake.
    pub(crate) fn set_uptime(&mut self, uptime: Duration) {
        self.leadership.set_uptime(uptime);
    }

    /// Starts a transfer if the policy decides on one. This node must lead.
    pub(super) fn transfer_if_due(&mut self, own: &Report) {
        let peers = self.raft.inspect().progress();
        let sends_snapshot = peers.iter().any(|peer| matches!(peer.state, PeerState::Snapshot { .. }));
        let situation = Situation {
            own,
            durable: self.raft.inspect().basic_status().durable,
            is_write_late: self.disk.wait(self.ticks) > self.raft.timeouts(1),
            applying: self.machine_health.applying(),
            is_transferring: self.raft.inspect().transferee().is_some(),
            is_occupied: sends_snapshot || self.has_admin_requests() || self.is_change_pending(),
            followers: self.followers(&peers, &self.peers),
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
                    "applied" => own.applied.get(),
                    "remedy" => "check this machine's memory and load, and restart the node if it stays \
                        behind");
            }
            Reason::Lagging | Reason::SlowMachine => {
                warn!(self.log, "transferring leadership because the state machine is behind"; "to" => to,
                    "applied" => own.applied.get(), "commit" => own.commit.get(),
                    "remedy" => "check this machine's load, unless the node has just restarted");
            }
            Reason::Full | Reason::Stalled | Reason::Unreadable | Reason::Slow => {
                warn!(self.log, "transferring leadership because of the disk"; "to" => to,
                    "full" => own.disk_full, "reason" => ?reason, "sync" => ?own.sync.typical(),
                    "remedy" => "make room on the disk, or look for its errors in the kernel's log");
            }
        }
    }

    pub(super) fn followers<'a>(&self, progress: &[PeerStatus], peers: &'a Peers) -> Vec<Follower<'a>> {
        let is_isolated = |id| self.verdict_on(id) == Some(ProblemKind::Isolated);
        let has_policy = self.leadership.has_policy();
        followers(progress, has_policy, is_isolated, &self.raft, &self.roster, peers, self.ticks)
    }

    pub(super) fn replace_leader(&mut self) {
        let may_begin = self.leadership.has_policy() && !self.succession.has_begun();
        self.succession.tick(&mut self.raft, &self.roster, &self.peers, self.group, self.ticks);
        if may_begin && let Some(leader) = removed_leader(&self.raft, &self.roster, &self.peers) {
            self.begin_succession(leader, true);
        }
    }

    pub(super) fn begin_succession(&mut self, leader: NodeId, has_ended: bool) {
        let report =
            |id| if id == self.raft.id() { Some(self.reporting.sent()) } else { self.peers.report(id) };
        self.succession.begin(leader, has_ended, report, &self.raft, &self.roster, self.ticks);
    }
}
