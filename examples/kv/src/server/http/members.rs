//! Membership changes, leadership transfers, upgrades and snapshots.

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use raft_host::admin::{self, ListedMember, Request};
use raft_host::{AdminError, Changed};
use raft_proto::NodeId;
use serde::Deserialize;
use serde_json::{Value, json};

use super::api::{Api, Shared};
use super::request::Head;
use crate::options::is_off;
use crate::web::failure::{Failure, check_json, json};
use crate::web::text;

/// The largest accepted body.
const MAX_BODY: u64 = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Role {
    Learner,
    Voter,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Add {
    id: u64,
    raft_addr: Option<String>,
    role: Role,
    /// The voter to replace.
    replaces: Option<u64>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct To {
    to: u64,
}

/// Handles `GET /members`.
pub(super) async fn list(State(api): Shared) -> Result<Response, Failure> {
    let Some(list) = api.service.node.members().await else {
        return Err(Failure::unavailable("the node does not answer"));
    };
    let describe = |ListedMember { id, role, raft_addr, service_addr: http_addr, .. }| json!({ "id": id, "role": role.to_string(), "raft_addr": raft_addr, "http_addr": http_addr });
    let members: Value = list.members.into_iter().map(describe).collect();
    let body = json!({ "leader": list.leader, "applied": list.applied, "members": members });
    Ok(json(StatusCode::OK, &body))
}

/// Handles `GET /etcd/url`, with which other nodes learn where this one serves etcd's clients.
pub(super) async fn etcd_url(State(api): Shared) -> String {
    api.service.settings.etcd_url.clone().unwrap_or_default()
}

/// Handles `POST /members`.
pub(super) async fn add(State(api): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    check_json(head.content_type.as_ref())?;
    let body = api.body(body, MAX_BODY, &head).await?;
    let Add { id, raft_addr, role, replaces } =
        serde_json::from_slice(&body.bytes).map_err(Failure::bad_request)?;
    let mut member = raft_host::Member::new(node_id(id)?, role == Role::Voter);
    (member.addr, member.replaces) = (raft_addr, replaces.map(node_id).transpose()?);
    // Programs may add a node first and start it afterwards.
    member.may_be_down = head.uri.query() != Some("if-reachable");
    if member.replaces.is_some() && (role != Role::Voter || member.replaces == Some(member.id)) {
        return Err(Failure::bad_request("only a voter can replace a node, and not itself"));
    }
    administer(&api, &head, Request::SetMember(member)).await
}

/// Handles `DELETE /members/{id}`.
pub(super) async fn remove(
    State(api): Shared,
    Path(id): Path<String>,
    head: Head,
) -> Result<Response, Failure> {
    let id = id.parse().map_err(|_| Failure::bad_request(format!("`{id}` is not a node id")))?;
    let [force] = text::query(head.uri.query(), ["force"]).map_err(Failure::bad_request)?;
    let force = force.is_some_and(|value| value.is_empty() || !is_off(&String::from_utf8_lossy(&value)));
    administer(&api, &head, Request::Remove { id: node_id(id)?, force }).await
}

/// Handles `POST /transfer`.
pub(super) async fn transfer(State(api): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    check_json(head.content_type.as_ref())?;
    let body = api.body(body, MAX_BODY, &head).await?;
    let To { to } = serde_json::from_slice(&body.bytes).map_err(Failure::bad_request)?;
    administer(&api, &head, Request::Transfer(Some(node_id(to)?))).await
}

/// Handles `POST /upgrade`.
pub(super) async fn upgrade(State(api): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    check_json(head.content_type.as_ref())?;
    let body = api.body(body, MAX_BODY, &head).await?;
    let request = match serde_json::from_slice::<Value>(&body.bytes).unwrap_or_default()["do"].as_str() {
        Some("hold") => Request::HoldUpgrade,
        Some("confirm") => Request::ConfirmUpgrade,
        _ => return Err(Failure::bad_request(r#"expected {"do": "hold"} or {"do": "confirm"}"#)),
    };
    administer(&api, &head, request).await
}

/// Handles `POST /snapshot`.
pub(super) async fn snapshot(State(api): Shared, head: Head) -> Result<Response, Failure> {
    // A form on another site can't send this type.
    check_json(head.content_type.as_ref())?;
    api.service.catch_up_for_snapshot().await;
    administer(&api, &head, Request::Snapshot).await
}

fn node_id(id: u64) -> Result<NodeId, Failure> {
    NodeId::new(id).ok_or_else(|| Failure::bad_request("a node id must be at least 1"))
}

fn describe(happened: &str, Changed { index, now }: &Changed) -> Value {
    json!({ "happened": happened, "index": index, "voters": now.voters, "learners": now.learners })
}

async fn administer(api: &Api, head: &Head, request: Request) -> Result<Response, Failure> {
    match api.service.node.administer(request).deadline(head.deadline).await {
        Ok(admin::Response::Changed(change)) => {
            let mut body = describe(&change.happened, &change.changed);
            if let Some(warning) = change.warning {
                body["warning"] = warning.into();
            }
            Ok(json(StatusCode::OK, &body))
        }
        Ok(done) => Ok(json(StatusCode::OK, &json!({ "happened": done.to_string() }))),
        Err(ref error @ AdminError::StillLearner { ref changed, responds, .. }) => {
            let mut body = describe(&error.to_string(), changed);
            body["responds"] = responds.into();
            Ok(json(StatusCode::ACCEPTED, &body))
        }
        Err(AdminError::NoLeader(why)) => Err(Failure::unavailable(format!("nothing was done: {why}"))),
        Err(AdminError::NotDone(why) | AdminError::Refused(why)) => Err(Failure::conflict(why)),
        Err(error @ AdminError::NotAMember(_)) => Err(Failure::conflict(error.to_string())),
        Err(AdminError::Unreachable(why)) => Err(Failure::unavailable(why)),
        Err(error @ AdminError::TakenBy(_)) => Err(Failure::taken(error)),
        Err(error) => Err(Failure::change_unknown(error.to_string())),
    }
}
