//! Explains why a node has never known a leader.

use raft_core::{Standing, Storage};
use raft_proto::NodeId;
use slog::{info, warn};

use super::Driver;
use crate::address_book::members;
use crate::machine::Machine;

/// The number of terms after which split votes no longer explain why a new cluster has no leader.
const FAILED_ELECTIONS: u64 = 3;

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Logs what a node waits for that has never known a leader: after one election timeout, two, four and so
    /// on.
    pub(super) fn log_why_not_begun(&self) {
        if (self.ticks / u64::from(self.election_ticks())).is_power_of_two()
            && let Some(why) = self.why_not_begun()
        {
            // The nodes of a normal start aren't up at the same moment.
            if self.ticks < 8 * u64::from(self.election_ticks()) {
                info!(self.log, "no leader yet"; "reason" => why);
            } else {
                warn!(self.log, "no leader yet"; "reason" => why);
            }
        }
    }

    /// Returns the reason why this node has no leader, if it has no committed entry yet: it waits to be
    /// added, or its cluster is new and waits for all voters.
    pub(super) fn why_not_begun(&self) -> Option<String> {
        let vouched = self.raft.basic_status().standing == Standing::Full;
        if !self.raft.commit_index().is_zero() || self.raft.leader().is_some() || vouched {
            return None;
        }
        if members(&self.roster.conf_state).next().is_none() {
            let why = "this node is empty, and waits for a cluster that has it as a member: add it if it is new. If \
                there has never been a cluster, stop the node and bootstrap it";
            return Some(why.to_owned());
        }
        let me = self.raft.id();
        let is_missing = |id: &&NodeId| **id != me && !self.peers.connected.contains(id);
        let missing: Vec<String> =
            self.roster.conf_state.voters.iter().filter(is_missing).map(ToString::to_string).collect();
        if missing.is_empty() {
            let why = "all voters run, but elect no leader. If the cluster is new, bootstrap each of them";
            return (self.raft.term().get() > FAILED_ELECTIONS).then(|| why.to_owned());
        }
        Some(format!(
            "this node has no data yet, and a new cluster elects its first leader once all of its voters run: \
             waiting for node {}",
            missing.join(", ")
        ))
    }
}
