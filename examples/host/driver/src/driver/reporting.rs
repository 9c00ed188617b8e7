//! Sends this node's [`Report`] to the other members, and keeps theirs.
//!
//! A report leaves once in each election timeout, at the first tick after an important change, and when the
//! group falls asleep. It wakes no group, so the last one stands until its sender disconnects.

use std::collections::BTreeMap;

use raft_core::{Standing, Storage};
use raft_proto::{NodeId, Term};

use super::Driver;
use crate::address_book::members;
use crate::group::GroupId;
use crate::health::sync_times::SyncTime;
use crate::health::{Links, ProblemKind};
use crate::machine::Machine;
use crate::protocol::relay::Relay;
use crate::protocol::report::Report;

/// The reports of a group. All times are in ticks.
#[derive(Debug, Default)]
pub(super) struct Reporting {
    protocols: BTreeMap<NodeId, u32>,
    /// The last report of each connected node, and its time. A map of unboxed reports would reserve room for
    /// eleven in each group.
    received: BTreeMap<NodeId, (Box<Report>, u64)>,
    /// This node's last report.
    pub(super) sent: Report,
    /// The time of the next one.
    due: u64,
}

impl Reporting {
    /// Sends a report at the next tick.
    pub(super) fn send_soon(&mut self) {
        self.due = 0;
    }

    pub(super) fn of(&self, id: NodeId) -> Option<&Report> {
        self.received.get(&id).map(|(report, _)| &**report)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Report> {
        self.received.values().map(|(report, _)| &**report)
    }

    pub(super) fn links(&self) -> Links {
        Links::new(self.received.iter().map(|(id, (report, _))| (*id, &report.disconnected)))
    }

    pub(super) fn on_disconnected(&mut self, id: NodeId) {
        self.received.remove(&id);
    }
}

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Handles that a node which connects knows this version of the [protocol](super::PROTOCOL). Without this
    /// call, the node gets only the relays of version 0.
    pub fn knows_protocol(&mut self, id: NodeId, version: u32) {
        if self.reporting.protocols.insert(id, version) != Some(version) {
            self.roster.completed_in = Term::ZERO;
        }
        self.reporting.send_soon();
    }

    /// Returns the version of the [protocol](super::PROTOCOL) with which another node has last connected.
    pub fn protocol_of(&self, id: NodeId) -> u32 {
        self.reporting.protocols.get(&id).copied().unwrap_or(0)
    }

    /// Notes how long the node's syncs take. Call this before each [`tick`](Driver::tick), on all nodes or on
    /// none, because a disk without measurements counts as fast.
    pub fn set_sync_time(&mut self, time: SyncTime) {
        self.disk.sync = time;
    }

    /// Returns the last report of another node, unless that node has disconnected since.
    pub fn report_of(&self, id: NodeId) -> Option<&Report> {
        self.reporting.of(id)
    }

    /// Returns the number of ticks since [that report](Driver::report_of) arrived.
    pub fn report_age(&self, id: NodeId) -> Option<u64> {
        self.reporting.received.get(&id).map(|(_, at)| self.ticks.saturating_sub(*at))
    }

    /// Returns the present condition of this node.
    pub fn own_report(&self) -> Report {
        let (now, period) = (self.ticks, self.leadership.period());
        let narrow = |periods| u32::try_from(periods).unwrap_or(u32::MAX);
        Report {
            term: self.raft.term(),
            leader: self.raft.leader(),
            commit: self.raft.commit_index(),
            applied: self.delivery.applied,
            catching_up: self.raft.basic_status().standing != Standing::Full || !self.catch_up.is_over(),
            disk_full: self.disk.is_full(),
            unreadable: self.disk.is_unreadable(self.raft.storage(), now),
            disk_wait: narrow(self.disk.wait(now) / period),
            sync: self.disk.sync,
            machine_wait: narrow(self.machine_health.wait(now, period)),
            verdicts: self.verdicts(),
            disconnected: self.disconnected(),
            groups: self.listing.digest(),
            has_unlisted_groups: self.listing.has_unlisted(),
            lagging: self.machine_health.is_lagging(now, period),
            priority: self.leadership.priority(),
            requested_term: self.admin.requested_term,
        }
    }

    /// Sends a report if one is due. Returns the present one in any case.
    pub(super) fn send_report(&mut self) -> Report {
        let (handed, commit) = (self.delivery.handed.index, self.raft.commit_index());
        self.machine_health.observe(self.mailbox.activity(), handed, commit, self.ticks);
        let report = self.own_report();
        // The first election of a further group is about to outdate it.
        let is_early = self.group != GroupId::FIRST
            && (report.leader.is_none() || report.catching_up)
            && self.ticks < self.election_ticks().into()
            && self.reporting.sent.leader.is_none();
        if is_early || (self.ticks < self.reporting.due && !report.is_news(&self.reporting.sent)) {
            return report;
        }
        let relay = Relay::Report(Box::new(report.clone()));
        // A member that can't connect to its leader may still receive.
        let isolated =
            report.verdicts.iter().map(|(id, _)| id).filter(|id| !self.peers.connected.contains(id));
        for &to in self.peers.connected.iter().chain(isolated) {
            // A node that joins knows its leader before it knows the members.
            let is_member = report.leader == Some(to) || members(&self.roster.conf_state).any(|id| id == to);
            if is_member && self.protocol_of(to) >= relay.protocol() {
                self.forwarding.post(to, relay.clone());
            }
        }
        self.reporting.due = self.ticks.saturating_add(self.election_ticks().into());
        self.reporting.sent = report.clone();
        report
    }

    pub(super) fn on_report(&mut self, from: NodeId, report: Box<Report>) {
        // Only the node that is ahead replies, so two nodes never keep replying to each other.
        if self.group != GroupId::FIRST
            && self.delivery.applied > report.commit
            && !self.raft.membership().contains(from)
        {
            let reply = Report { verdicts: vec![(from, ProblemKind::NotMember)], ..self.own_report() };
            self.forwarding.post(from, Relay::Report(Box::new(reply)));
        }
        if self.peers.connected.contains(&from) {
            self.notice_step_down(from, &report);
            self.reporting.received.insert(from, (report, self.ticks));
        }
    }
}
