//! The state of this node, for operators, load balancers and Prometheus.

use axum::extract::State;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use raft_host::driver::role_name;
use raft_host::health::ProblemKind;
use raft_host::{Consistency, Inspection, PeerLink, ReadOptions};
use raft_proto::NodeId;
use serde::Serialize;

use super::api::Shared;
use super::request::Head;
use crate::server::error::Error;
use crate::server::service::{METRICS_TYPE, Sizes};
use crate::version;
use crate::web::failure::{Failure, json};
use crate::web::text;

/// `GET /status`.
#[derive(Serialize)]
struct Status {
    #[serde(flatten)]
    node: raft_host::Status,
    /// The random identity of the cluster.
    cluster_uid: Option<String>,
    /// The number of keys.
    keys: usize,
    /// The number of remembered clients.
    sessions: usize,
    /// The leader's HTTP address.
    leader_http_addr: Option<String>,
    /// The connections to other nodes.
    peers: Vec<Peer>,
    version: &'static str,
    protocol: String,
    /// The latest version of commands that this binary knows. The cluster may still use an earlier one.
    known_command_version: u32,
    upgrade_held: bool,
    data_format: u32,
}

#[derive(Serialize)]
struct Peer {
    #[serde(flatten)]
    link: PeerLink,
    http_addr: Option<String>,
}

pub(super) async fn status(State(api): Shared) -> Result<Response, Failure> {
    let Some(Inspection { status: node, links, cluster_uid, is_upgrade_held, .. }) =
        api.service.node.inspect().await
    else {
        return Err(Failure::unavailable("the node doesn't respond"));
    };
    let leader = node.leader.and_then(NodeId::new);
    let Sizes { keys, sessions, .. } = api.service.sizes().await;
    let peer = |link: PeerLink| Peer { http_addr: link.service_addr.clone(), link };
    let status = Status {
        node,
        cluster_uid: cluster_uid.map(|uid| uid.to_string()),
        keys,
        sessions,
        leader_http_addr: leader.and_then(|leader| api.service.node.service_addr(leader)),
        peers: links.into_iter().map(peer).collect(),
        version: env!("CARGO_PKG_VERSION"),
        protocol: version::protocol(),
        known_command_version: version::COMMANDS,
        upgrade_held: is_upgrade_held,
        data_format: version::DATA_FORMAT,
    };
    Ok(json(StatusCode::OK, &status))
}

pub(super) async fn health(State(api): Shared, uri: Uri) -> Response {
    let health = api.service.node.health().await;
    let mut body = serde_json::json!({ "leader": health.leader, "problems": health.problems });
    let error = match health.fault() {
        Some(fault) if fault.kind == ProblemKind::Bootstrapping => Some(format!("{fault}{WAY_OUT}")),
        Some(fault) => Some(fault.to_string()),
        None => api.service.lack_of_space(&api.service.sizes().await),
    };
    if let Some(error) = error {
        if !(health.is_healthy() && text::has_parameter(uri.query(), "exclude", Some("NOSPACE"))) {
            body["error"] = error.into();
            return json(StatusCode::SERVICE_UNAVAILABLE, &body);
        }
        body["warning"] = error.into();
    }
    body["status"] = "ok".into();
    body["role"] = role_name(api.service.node.view().role).into();
    json(StatusCode::OK, &body)
}

/// Advice for a new cluster that lacks one of its voters.
const WAY_OUT: &str =
    "; if a voter will never start, and no node has lost its data, start the others with --vouch";

pub(super) async fn cluster_health(State(api): Shared) -> Response {
    json(StatusCode::OK, &api.service.node.cluster_health().await)
}

pub(super) async fn ready(State(api): Shared, head: Head) -> Result<Response, Failure> {
    if api.service.node.is_removed() {
        return Err(Failure::read_refused(Error::Removed));
    }
    let options = ReadOptions::new(Consistency::Linearizable).deadline(head.deadline).single_attempt(true);
    api.service.node.confirm_with(options).await.map_err(Failure::read_refused)?;
    if let Some(problem) = api.service.node.health().await.why_not_serving() {
        return Err(Failure::read_refused(problem));
    }
    Ok(json(StatusCode::OK, &serde_json::json!({ "status": "ok" })))
}

pub(super) async fn metrics(State(api): Shared) -> Result<Response, Failure> {
    let Some(text) = api.service.metrics().await else {
        return Err(Failure::unavailable("the node doesn't respond"));
    };
    Ok(([(header::CONTENT_TYPE, METRICS_TYPE)], text).into_response())
}
