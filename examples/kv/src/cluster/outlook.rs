//! Tells from the servers' processes and data whether a majority is left.

use raft_page::collector::Watched;
use raft_page::view::{NodeState, Status};

/// Returns the voters, by the newest configuration that a node has applied. Without one, all nodes count.
fn voters(nodes: &[Watched]) -> Vec<&Watched> {
    let statuses = nodes.iter().filter_map(|node| node.status.as_ref());
    let newest = statuses.filter(|it| !it.conf_state.voters.is_empty()).max_by_key(|it| it.applied);
    nodes.iter().filter(|node| newest.is_none_or(|it| it.conf_state.voters.contains(&node.id))).collect()
}

/// Returns whether a status shows that its node doesn't have all of its data.
pub(super) fn lacks_data(status: &Status) -> bool {
    status.standing != "full"
}

/// Returns whether so many voters have lost their data that the rest can't go on. One of two voters can.
pub(super) fn is_lost(nodes: &[Watched], has_lost_data: fn(&Status) -> bool) -> bool {
    let voters = voters(nodes);
    let lost = voters.iter().filter(|node| node.status.as_ref().is_some_and(has_lost_data)).count();
    let needed = if voters.len() == 2 { 1 } else { voters.len() / 2 + 1 };
    // The nodes of a new cluster have no data yet, but know their members.
    let is_new = |status: &Status| status.commit == 0 && !status.conf_state.voters.is_empty();
    let is_undecided = nodes.iter().any(|node| node.status.is_none())
        || nodes.iter().all(|node| node.status.as_ref().is_some_and(is_new));
    !is_undecided && voters.len() - lost < needed
}

/// Says how many voters are left, and whether they are a majority.
pub(super) fn describe(nodes: &[Watched]) -> String {
    let voters = voters(nodes);
    let running = voters.iter().filter(|node| node.state == Some(NodeState::Running));
    let empty = running.clone().filter(|node| node.status.as_ref().is_some_and(lacks_data)).count();
    let (left, all) = (running.count(), voters.len());
    let outlook = if left - empty > all / 2 {
        "still a majority"
    } else if left > all / 2 {
        "too few of them have their data, so nothing can be written now"
    } else {
        "no majority, so nothing can be written until another node returns"
    };
    format!("{left} of {all} are left: {outlook}")
}
