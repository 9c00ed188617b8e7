//! Sends this node's [`Report`] to the other members.
//!
//! A report leaves once in each election timeout, at the first tick after an important change, and when the
//! group falls asleep. It wakes no group, so the last one stands until its sender disconnects.

use raft_disk::GroupId;
use raft_disk::internal::Stamp;

use crate::parts::part::{Moment, Part};
use crate::parts::peers::Peers;
use crate::parts::roster::Roster;
use crate::protocol::relay::{Outbox, Relay};
use crate::protocol::report::Report;

#[derive(Debug, Default)]
pub(crate) struct Reporting {
    sent: Report,
    /// The tick of the next report.
    due: u64,
    pub(crate) stamp: Option<Stamp>,
}

impl Reporting {
    /// Sends a report at the next tick.
    pub(crate) fn send_soon(&mut self) {
        self.due = 0;
    }

    /// Returns the report by which the others judge this node.
    pub(crate) fn sent(&self) -> &Report {
        &self.sent
    }

    pub(crate) fn is_due(&self, report: &Report, group: GroupId, now: u64, timeout: u64) -> bool {
        // The first election of a further group is about to outdate it.
        let is_early = group != GroupId::FIRST
            && (report.leader.is_none() || report.catching_up)
            && now < timeout
            && self.sent.leader.is_none();
        !is_early && (now >= self.due || report.is_news(&self.sent))
    }

    /// Sends a report. Unless there is news, the following one is due at the tick `next`.
    pub(crate) fn send(
        &mut self,
        report: &Report,
        next: u64,
        roster: &Roster,
        peers: &Peers,
        out: &mut Outbox,
    ) {
        let relay = Relay::Report(Box::new(report.clone()));
        // A member that can't connect to its leader may still receive.
        let isolated = report.verdicts.iter().map(|(id, _)| *id).filter(|id| !peers.is_connected(*id));
        for to in peers.connected().chain(isolated) {
            // A node that joins knows its leader before it knows the members.
            let is_member = report.leader == Some(to) || roster.contains(to);
            if is_member && peers.has_met(to) {
                out.push((to, relay.clone()));
            }
        }
        (self.sent, self.due) = (report.clone(), next);
    }
}

impl Part for Reporting {
    /// A group reports before it sleeps.
    fn needs_ticks(&self, _: &Moment) -> bool {
        false
    }
}
