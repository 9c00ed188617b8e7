//! The state of this node, for operators, load balancers and Prometheus.

use std::time::Duration;

use axum::extract::State;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use raft_core::ReadMode;
use raft_host::{Inspection, PeerLink};
use raft_proto::NodeId;
use serde::Serialize;

use super::api::Shared;
use super::request::Head;
use crate::server::error::Error;
use crate::server::service::METRICS_TYPE;
use crate::web::failure::{Failure, json};
use crate::web::text;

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
    let Some(Inspection { status: node, links, .. }) = api.service.node.inspect().await else {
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
        peers: links.into_iter().map(peer).collect(),
    };
    Ok(json(StatusCode::OK, &status))
}

pub(super) async fn health(State(api): Shared, uri: Uri) -> Result<Response, Failure> {
    // A healthy node also has a responsive event loop.
    let Some(Inspection { status: node, stalled_write, .. }) = api.service.node.inspect().await else {
        return Err(Failure::unavailable("the node doesn't respond"));
    };
    if let Some(trouble) = trouble(&node, stalled_write) {
        return Err(Failure::unavailable(trouble));
    }
    let mut body = serde_json::json!({ "status": "ok", "role": node.role, "leader": node.leader });
    if let Some(lack) = api.service.lack_of_space() {
        if !text::has_parameter(uri.query(), "exclude", Some("NOSPACE")) {
            return Err(Failure::unavailable(lack));
        }
        body["warning"] = lack.into();
    }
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
    if api.service.is_removed() {
        return Err(Failure::read_refused(Error::Removed));
    }
    let confirmed = api.service.node.confirm_read(ReadMode::Quorum, head.deadline).await;
    confirmed.map_err(Failure::read_refused)?;
    Ok(json(StatusCode::OK, &serde_json::json!({ "status": "ok" })))
}

pub(super) async fn metrics(State(api): Shared) -> Result<Response, Failure> {
    let Some(text) = api.service.metrics().await else {
        return Err(Failure::unavailable("the node doesn't respond"));
    };
    Ok(([(header::CONTENT_TYPE, METRICS_TYPE)], text).into_response())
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
