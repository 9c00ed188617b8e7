//! Explains why a node has never known a leader.

use raft_core::{RawNode, Standing, Storage};
use raft_proto::NodeId;
use slog::{Logger, info, warn};

use crate::parts::peers::Peers;
use crate::parts::raft_ext::RaftExt;
use crate::parts::roster::Roster;

/// The number of terms after which split votes no longer explain why a new cluster has no leader.
const FAILED_ELECTIONS: u64 = 3;

/// Logs what a node waits for that has never known a leader: after one election timeout, two, four and so
/// on.
pub(crate) fn log_why_not_begun(
    raft: &RawNode<impl Storage>,
    roster: &Roster,
    peers: &Peers,
    now: u64,
    log: &Logger,
) {
    if (now / raft.timeouts(1)).is_power_of_two()
        && let Some(why) = why_not_begun(raft, roster, peers)
    {
        // The nodes of a normal start aren't up at the same moment.
        if now < raft.timeouts(8) {
            info!(log, "no leader yet"; "reason" => why);
        } else {
            warn!(log, "no leader yet"; "reason" => why);
        }
    }
}

/// Returns the reason why this node has no leader, if it has no committed entry yet: it waits to be
/// added, or its cluster is new and waits for all voters.
pub(crate) fn why_not_begun(raft: &RawNode<impl Storage>, roster: &Roster, peers: &Peers) -> Option<String> {
    let vouched = raft.inspect().basic_status().standing == Standing::Full;
    if !raft.commit_index().is_zero() || raft.leader().is_some() || vouched {
        return None;
    }
    if roster.members().next().is_none() {
        let why = "this node is empty, and waits for a cluster that has it as a member: add it if it is \
            new. If there has never been a cluster, stop the node and bootstrap it";
        return Some(why.to_owned());
    }
    let me = raft.id();
    let is_missing = |id: &&NodeId| **id != me && !peers.is_connected(**id);
    let missing: Vec<String> =
        roster.conf_state().voters.iter().filter(is_missing).map(ToString::to_string).collect();
    if missing.is_empty() {
        let why = "all voters run, but elect no leader. If the cluster is new, bootstrap each of them";
        return (raft.term().get() > FAILED_ELECTIONS).then(|| why.to_owned());
    }
    Some(format!(
        "this node has no data yet, and a new cluster elects its first leader once all of its voters run: \
             waiting for node {}",
        missing.join(", ")
    ))
}
