//! The state of this node, for operators, load balancers and Prometheus.

use std::time::Duration;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use prometheus_client::encoding::prometheus_text;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use raft_core::ReadMode;
use raft_host::PeerLink;
use raft_proto::NodeId;
use serde::Serialize;

use super::api::Shared;
use super::request::Head;
use crate::web::failure::{Failure, json};

/// `GET /status`.
#[derive(Serialize)]
struct Status {
    #[serde(flatten)]
    node: raft_host::Status,
    /// The number of keys.
    keys: usize,
    /// The number of remembered clients.
    sessions: usize,
    /// The leader's HTTP address.
    leader_http_addr: Option<String>,
    /// The connections to other nodes.
    peers: Vec<Peer>,
}

#[derive(Serialize)]
struct Peer {
    #[serde(flatten)]
    link: PeerLink,
    http_addr: Option<String>,
}

pub(super) async fn status(State(api): Shared) -> Result<Response, Failure> {
    let Some(node) = api.service.node.status().await else {
        return Err(Failure::unavailable("the node doesn't respond"));
    };
    let leader = node.leader.and_then(NodeId::new);
    let (keys, sessions) = api.service.node.read_stale(|machine| (machine.len(), machine.sessions()));
    let peer = |link: PeerLink| Peer { http_addr: link.service_addr.clone(), link };
    let status = Status {
        node,
        keys,
        sessions,
        leader_http_addr: leader.and_then(|leader| api.service.node.service_addr(leader)),
        peers: api.service.node.links().into_iter().map(peer).collect(),
    };
    Ok(json(StatusCode::OK, &status))
}

pub(super) async fn health(State(api): Shared) -> Result<Response, Failure> {
    // A healthy node also has a responsive event loop.
    let Some(node) = api.service.node.status().await else {
        return Err(Failure::unavailable("the node doesn't respond"));
    };
    if let Some(trouble) = trouble(&node, api.service.node.stalled_write()) {
        return Err(Failure::unavailable(trouble));
    }
    let body = serde_json::json!({ "status": "ok", "role": node.role, "leader": node.leader });
    Ok(json(StatusCode::OK, &body))
}

/// Advice for a new cluster that lacks one of its voters.
const WAY_OUT: &str =
    "; if a voter will never start, and no node has lost its data, start the others with --vouch";

/// Returns the reason why a node doesn't do its part, and the way out if only an operator can find it.
/// `stalled` is the age of a disk write that takes too long.
fn trouble(node: &raft_host::Status, stalled: Option<Duration>) -> Option<String> {
    let (id, members) = (node.id, &node.conf_state);
    // Nothing was ever committed, as far as this node knows.
    let is_new = node.commit == 0 && members.voters.len() > 1;
    let because = |why: &Option<String>| why.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    let is_member =
        [&members.voters, &members.learners, &members.voters_outgoing].iter().any(|list| list.contains(&id));
    if node.leader.is_none() {
        let way_out = if is_new && node.standing != "full" { WAY_OUT } else { "" };
        Some(format!(
            "no leader is known to node {id} ({}){}{way_out}",
            node.role,
            because(&node.why_not_leader)
        ))
    } else if !is_member {
        Some(format!("node {id} is not a member of the cluster"))
    } else if is_new && node.role == "leader" {
        let why = because(&node.why_not_committed);
        Some(format!("node {id} leads a new cluster that has committed nothing yet{why}{WAY_OUT}"))
    } else if node.standing != "full" {
        Some(format!("node {id} lacks data and is {}", node.standing))
    } else if node.disk_full {
        Some(format!("the disk of node {id} is full"))
    } else {
        stalled.map(|age| format!("the disk of node {id} hasn't finished a write for {} s", age.as_secs()))
    }
}

pub(super) async fn ready(State(api): Shared, head: Head) -> Result<Response, Failure> {
    let confirmed = api.service.node.confirm_read(ReadMode::Quorum, head.deadline).await;
    confirmed.map_err(Failure::read_refused)?;
    Ok(json(StatusCode::OK, &serde_json::json!({ "status": "ok" })))
}

pub(super) async fn metrics(State(api): Shared) -> Result<Response, Failure> {
    let Some(mut all) = api.service.node.metrics().await else {
        return Err(Failure::unavailable("the node doesn't respond"));
    };
    let (keys, sessions) = api.service.node.read_stale(|machine| (machine.len(), machine.sessions()));
    all.register("raft_kv_keys", "Keys", ConstGauge::new(keys as u64));
    all.register("raft_kv_sessions", "Remembered clients", ConstGauge::new(sessions as u64));
    let (connections, (streams, watches)) = (api.connections.stats(), api.service.watch_counts());
    let [responses, events] = api.service.memory_used();
    for (name, help, value) in [
        ("raft_kv_connections", "Open connections of clients", connections.open),
        ("raft_kv_connections_limit", "Connections that clients may have", connections.limit),
        ("raft_kv_watch_streams", "Streams of watches", streams as u64),
        ("raft_kv_watches", "Watches", watches as u64),
        ("raft_kv_response_memory_bytes", "Memory of large responses in flight", responses),
        ("raft_kv_event_memory_bytes", "Memory of large events in flight", events),
    ] {
        all.register(name, help, ConstGauge::new(value));
    }
    let refused = ConstCounter::new(connections.refused);
    all.register("raft_kv_connections_refused", "Connections refused at the limit", refused);
    let is_optimised = env!("RAFT_KV_OPT_LEVEL") != "0";
    all.register(
        "raft_kv_optimised",
        "Whether the build is optimised",
        ConstGauge::new(u64::from(is_optimised)),
    );
    let mut text = String::new();
    // Writing to a string can't fail.
    let _ = prometheus_text::encode(&mut text, &all);
    Ok(([(header::CONTENT_TYPE, prometheus_text::CONTENT_TYPE)], text).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A follower that does its part.
    fn healthy() -> raft_host::Status {
        let mut node = raft_host::Status { id: 2, leader: Some(1), commit: 1, ..Default::default() };
        node.standing = "full".to_owned();
        node.conf_state.voters = vec![1, 2, 3];
        node
    }

    #[test]
    fn the_leader_of_a_new_cluster_names_the_way_out_if_a_voter_is_lost() {
        let why = Some("waiting for 3".to_owned());
        let leader = raft_host::Status { role: "leader".to_owned(), why_not_committed: why, ..healthy() };
        assert_eq!(trouble(&leader, None), None);
        let found = trouble(&raft_host::Status { commit: 0, ..leader }, None).unwrap();
        assert!(
            found.contains("committed nothing yet: waiting for 3") && found.ends_with(WAY_OUT),
            "{found}"
        );
    }

    #[test]
    fn a_node_whose_disk_hangs_is_not_healthy() {
        let node = healthy();
        assert_eq!(trouble(&node, None), None);
        let expected = "the disk of node 2 hasn't finished a write for 16 s";
        assert_eq!(trouble(&node, Some(Duration::from_secs(16))).as_deref(), Some(expected));
    }
}
