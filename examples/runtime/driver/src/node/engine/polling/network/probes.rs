//! The addresses that a leader greets before it gives them to a member.

use std::time::Duration;

use raft_proto::NodeId;

use crate::node::admin::runtime::{Found, Probe};

/// Each probe with its deadline, once it has begun.
#[derive(Default)]
pub(super) struct Probes(Vec<(Probe, Option<Duration>)>);

impl Probes {
    pub(super) fn add(&mut self, probe: Probe) {
        self.0.push((probe, None));
    }

    /// Ends the probes whose time is up. Returns the nodes to greet, and their addresses.
    pub(super) fn tick(&mut self, now: Duration) -> Vec<(NodeId, String)> {
        let is_over = |(probe, deadline): &mut (Probe, Option<Duration>)| {
            now >= *deadline.get_or_insert(now.saturating_add(probe.time)) || probe.answer.is_canceled()
        };
        for (probe, _) in self.0.extract_if(.., is_over) {
            let _ = probe.answer.send(Found::Nothing("start it first, and check its address".to_owned()));
        }
        self.0.iter().map(|(probe, _)| (probe.id, probe.addr.clone())).collect()
    }

    /// Ends the probes that have a finding.
    pub(super) fn end(&mut self, finding: impl Fn(&Probe) -> Option<Found>) {
        for (probe, deadline) in std::mem::take(&mut self.0) {
            match finding(&probe) {
                Some(found) => drop(probe.answer.send(found)),
                None => self.0.push((probe, deadline)),
            }
        }
    }
}
