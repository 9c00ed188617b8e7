//! Collects the state of the parts for the health, the reports and the status.

use raft_core::{RawNode, Standing};
use raft_disk::internal::Stamp;
use raft_proto::{Index, NodeId};
use raft_status::{Members, Status};

use super::{Driver, View};
use crate::health::sync_times::SyncTime;
use crate::health::{NodeHealth, Problem, ProblemKind};
use crate::parts::health::Diagnosis;
use crate::parts::health::bootstrap::why_not_begun;
use crate::parts::raft_ext::RaftExt;
use crate::protocol::relay::Relay;
use crate::protocol::report::{Capacity, Report};

/// # Health
impl Driver {
    /// Returns the [health](crate::health) of this node in this group. Sends nothing, and doesn't wake the
    /// group. Except in the first group, it is no problem not to be a member.
    pub(crate) fn health(&self) -> NodeHealth {
        self.diagnosis().health()
    }

    pub(super) fn diagnosis(&self) -> Diagnosis<'_, super::Offering<raft_disk::LogReader>> {
        Diagnosis {
            group: self.group,
            raft: &self.raft,
            roster: &self.roster,
            peers: &self.peers,
            disk: &self.disk,
            stages: &self.stages,
            raised: &self.raised,
            applied: self.delivery.applied(),
            disputed_digest: self.digests.disputed(),
            other_voters: self.voters_mismatch().filter(|it| it.is_suspect).map(|it| it.peer),
            commit_on_followers: self.commit_on_followers,
            is_asleep: self.is_asleep(),
            now: self.ticks,
        }
    }

    pub(super) fn verdict_on(&self, id: NodeId) -> Option<ProblemKind> {
        self.stages.verdict_on(id, &self.raft, &self.peers, self.ticks)
    }

    /// Reports a problem in [`health`](Driver::health) until you [`resolve`](Driver::resolve) it. Replaces an
    /// earlier one of the same kind.
    pub(crate) fn raise(&mut self, kind: ProblemKind, detail: impl Into<String>) {
        self.resolve(kind);
        self.raised.push(Problem::new(kind, detail));
    }

    /// Ends a problem that was [raised](Driver::raise).
    pub(crate) fn resolve(&mut self, kind: ProblemKind) {
        self.raised.retain(|problem| problem.kind != kind);
    }

    /// Notes whether the disk is full. While it is, the node refuses the commands of clients, and transfers
    /// leadership if another node can take over.
    pub(crate) fn disk_full(&mut self, full: bool) {
        self.disk.set_full(full);
        // Until a transfer begins, the clients of all nodes get errors. During one, their writes are retried.
        if full && self.leadership.has_policy() && self.raft.leads() {
            self.transfer_if_due(&self.own_report());
        }
    }

    /// Notes that the node couldn't use its files, so that the log says when it has caught up.
    pub(crate) fn on_data_lost(&mut self) {
        self.disk.on_data_lost();
    }

    /// Notes how long the node's syncs take. Call this before each [`tick`](Driver::tick), on all nodes or on
    /// none, because a disk without measurements counts as fast.
    pub(crate) fn set_sync_time(&mut self, time: SyncTime) {
        self.disk.set_sync(time);
    }

    /// Sets the stamp for the next reports.
    pub(crate) fn set_stamp(&mut self, stamp: Option<Stamp>) {
        self.reporting.stamp = stamp;
    }

    /// Notes this node's capacity for its reports. Returns that of a majority of the voters.
    pub(crate) fn share_capacity(&mut self, own: Capacity) -> Capacity {
        self.capacities.set(self.raft.id(), Some(own));
        if self.is_asleep() {
            self.send_report();
        }
        self.capacities.of_majority(self.roster.conf_state())
    }

    /// Returns the present condition of this node.
    pub(crate) fn own_report(&self) -> Report {
        let (now, period) = (self.ticks, self.leadership.period());
        let narrow = |periods| u32::try_from(periods).unwrap_or(u32::MAX);
        let mut verdicts = self.stages.verdicts(&self.raft, &self.peers, now);
        if self.diagnosis().is_outside() {
            verdicts.push((self.raft.id(), ProblemKind::NotMember));
        }
        Report {
            term: self.raft.term(),
            leader: self.raft.leader(),
            commit: self.raft.commit_index(),
            applied: self.delivery.applied(),
            catching_up: self.disk.standing(&self.raft) != Standing::Full,
            disk_full: self.disk.is_full(),
            unreadable: self.disk.is_unreadable(self.raft.storage(), now),
            disk_wait: narrow(self.disk.wait(now) / period),
            sync: self.disk.sync(),
            machine_wait: narrow(self.machine_health.wait(now, period)),
            verdicts,
            disconnected: self.diagnosis().disconnected(),
            groups: self.listing.digest(),
            has_unlisted_groups: self.listing.has_unlisted(),
            lagging: self.machine_health.is_lagging(now, period),
            command_cost: Some(self.machine.cost()).filter(|cost| !cost.is_zero()),
            needs_pause: self.needs_pause(),
            fixed_sync_ms: self.timing.own_sync_ms,
            priority: self.leadership.priority(),
            requested_term: self.transfers.requested_term(),
            voters: self.roster.voters_hash(),
            stamp: self.reporting.stamp,
            capacity: self.capacities.get(self.raft.id()),
        }
    }

    /// Sends a report to one node, apart from the schedule.
    pub(super) fn report_to(&mut self, id: NodeId) {
        self.outbox.push((id, Relay::Report(Box::new(self.own_report()))));
    }

    /// Sends a report if one is due. Returns the present one in any case.
    pub(super) fn send_report(&mut self) -> Report {
        let (handed, commit) = (self.delivery.handed().index, self.raft.commit_index());
        self.machine_health.observe(self.mailbox.activity(), handed, commit, self.ticks);
        let (report, timeout) = (self.own_report(), self.raft.timeouts(1));
        if self.reporting.is_due(&report, self.group, self.ticks, timeout) {
            let next = self.ticks.saturating_add(timeout);
            self.reporting.send(&report, next, &self.roster, &self.peers, &mut self.outbox);
        }
        report
    }
}

/// # State
impl Driver {
    /// Returns the current role, term and leader.
    pub(crate) fn view(&self) -> View {
        View { role: self.raft.role(), term: self.raft.term(), leader: self.raft.active_leader() }
    }

    #[cfg(feature = "simulation")]
    pub(crate) fn commits_on_followers(&self) -> bool {
        self.commit_on_followers
    }

    /// Returns the core.
    pub(crate) fn raft(&self) -> &RawNode<super::Offering<raft_disk::LogReader>> {
        &self.raft
    }

    /// Returns the number of waiting writes and reads.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting_writes() + self.waiting_reads()
    }

    fn waiting_writes(&self) -> usize {
        self.callers.write_count() + self.forwarding.len()
    }

    fn waiting_reads(&self) -> usize {
        self.callers.reads().map(Vec::len).sum()
    }

    /// Returns whether this node prepares a snapshot for a peer.
    pub(crate) fn prepares_snapshot(&self) -> bool {
        self.snapshots.is_awaited()
    }

    /// Returns the index up to which the state machine is known to include the log.
    pub(crate) fn applied(&self) -> Index {
        self.delivery.applied()
    }

    /// Explains why the oldest waiting read isn't answered.
    fn why_read_waits(&self) -> Option<String> {
        if let Some(index) = self.callers.awaited_index() {
            return Some(format!("confirmed, but index {index} isn't applied on this node yet"));
        }
        self.raft.inspect().why_read_waits(&self.callers.oldest_unconfirmed()?).map(|why| why.to_string())
    }

    /// Returns the node's status. `disk_writes` is the number of writes to the data directory.
    pub(crate) fn status(&self, disk_writes: u64) -> Status {
        let status = Status::of(&self.raft);
        Status {
            group: self.group.0,
            asleep: self.is_asleep(),
            leader: self.raft.active_leader().map(NodeId::get),
            applied: self.delivery.applied().get(),
            snapshot: self.snapshots.latest().get(),
            disk_writes,
            disk_full: self.disk.is_full(),
            conf_state: Members::of(self.roster.conf_state()),
            why_read_waits: self.why_read_waits(),
            waiting_writes: self.waiting_writes(),
            waiting_reads: self.waiting_reads(),
            why_not_leader: why_not_begun(&self.raft, &self.roster, &self.peers).or(status.why_not_leader),
            standing: self.disk.standing(&self.raft).to_string(),
            ..status
        }
    }
}
