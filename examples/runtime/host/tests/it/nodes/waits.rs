//! Waits for nodes, each time for at most [`LIMIT`].

use std::time::{Duration, Instant};

use raft_host::{Host, Machine, NodeId, PeerLink, RoleKind, Status};

use crate::LIMIT;
use crate::machines::Kind;

/// Waits until the condition holds.
pub(super) async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !condition().await {
        assert!(start.elapsed() < LIMIT, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub(super) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(LIMIT, future).await.expect("it takes too long")
}

pub(super) fn deadline() -> tokio::time::Instant {
    tokio::time::Instant::now() + LIMIT
}

/// Waits until `find` returns something.
pub(super) async fn found<T>(what: &str, mut find: impl AsyncFnMut() -> Option<T>) -> T {
    let mut result = None;
    until(what, async || {
        result = find().await;
        result.is_some()
    })
    .await;
    result.unwrap()
}

/// Returns the status of a node, even if it takes longer to respond than [`Host::inspect`] waits.
pub(super) async fn status<M: Machine>(node: &Host<M>) -> Status {
    found("a status", async || node.inspect().await).await.status
}

pub(super) async fn has_count<M: Kind>(node: &Host<M>, count: u64) {
    until("the count", async || node.read_stale(M::count) == count).await;
}

#[cfg(unix)]
pub(super) async fn has_leader<M: Machine>(node: &Host<M>) {
    until("a leader", async || node.view().leader.is_some()).await;
}

pub(super) async fn has_voters<M: Kind>(group: &Host<M>, voters: &[u64]) {
    until("the voters", async || status(group).await.conf_state.voters == voters).await;
}

/// Removes a voter, even if elections or other changes interfere.
pub(super) async fn remove_voter<M: Machine>(node: &Host<M>, id: u64) {
    let is_gone = async || !status(node).await.conf_state.voters.contains(&id);
    until("the removal", async || node.remove(NodeId::new(id).unwrap()).await.is_ok() || is_gone().await)
        .await;
}

/// Writes at least once, and until the count is at least so high.
pub(super) async fn count_to<M: Kind>(node: &Host<M>, count: u64) {
    until("the writes", async || node.write("+1").await.is_ok_and(|now| now >= count)).await;
}

pub(super) fn link<M: Machine>(node: &Host<M>, to: u64) -> Option<PeerLink> {
    node.links().into_iter().find(|link| link.id == to)
}

/// Waits until a node can't connect to another one for this reason.
pub(super) async fn refused<M: Machine>(node: &Host<M>, by: u64, reason: &str) {
    found(reason, async || link(node, by)?.error.filter(|error| error.contains(reason))).await;
}

/// Makes the first of these initial voters the leader of their new cluster.
pub(super) async fn elect<M: Machine>(nodes: &[Host<M>]) {
    let connected = |node: &Host<M>| node.links().iter().all(|link| link.connected);
    until("the election", async || {
        // Another campaign would discard the votes that are in flight.
        if nodes.iter().all(connected) && nodes[0].view().role == RoleKind::Follower {
            // Under load, another node can win first. Voters then ignore campaigns.
            let leads = |node: &&Host<M>| node.view().role == RoleKind::Leader;
            match nodes.iter().find(leads).filter(|_| nodes[0].view().leader.is_some()) {
                Some(leader) => {
                    _ = leader.transfer(NodeId::new(status(&nodes[0]).await.id), deadline()).await
                }
                None => _ = nodes[0].campaign().await,
            }
        }
        nodes[0].view().role == RoleKind::Leader
    })
    .await;
}

/// Like [`elect`], and waits until the leader has recorded the identities of all nodes.
pub(super) async fn establish<M: Machine>(nodes: &[Host<M>]) {
    elect(nodes).await;
    for node in nodes {
        soon(node.ready()).await.unwrap();
        until("the identities", async || node.command_version() == 2).await;
    }
}

/// Waits until a node has applied the whole log of the first one. It can't become the leader before.
pub(super) async fn level<M: Machine>(nodes: &[Host<M>], number: usize) {
    let is_applied = async || status(&nodes[number - 1]).await.applied == status(&nodes[0]).await.last;
    until("the last entry", is_applied).await;
}

pub(super) async fn stop<M: Machine>(nodes: impl IntoIterator<Item = Host<M>>) {
    for node in nodes {
        node.stop().await.unwrap();
    }
}
