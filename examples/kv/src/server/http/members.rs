//! Membership changes and leadership transfers.

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use raft_core::ReadMode;
use raft_host::driver::Members;
use raft_host::{AddressBook, AdminError, Changed, Inspection};
use raft_kv::attempts::{Attempt, Attempts};
use raft_proto::{ConfChangeKind, ConfChangeSingle, NodeId};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use slog::info;
use tokio::time::{Instant, timeout_at};

use super::api::{Api, Shared};
use super::request::Head;
use crate::server::error::Error;
use crate::server::service::AGAIN;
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

/// A request for the leader.
#[derive(Clone, Debug)]
enum Task {
    Set(raft_host::Member),
    Remove { id: NodeId, force: bool },
    Transfer(NodeId),
}

/// An entry in the list of members.
#[derive(Serialize)]
struct Member {
    id: u64,
    role: &'static str,
    raft_addr: Option<String>,
    http_addr: Option<String>,
}

/// Handles `GET /members`.
pub(super) async fn list(State(api): Shared) -> Result<Response, Failure> {
    let Some(Inspection { status: node, links, .. }) = api.service.node.inspect().await else {
        return Err(Failure::unavailable("the node does not answer"));
    };
    let conf = &node.conf_state;
    let mut members: Vec<Member> = Vec::new();
    for (role, nodes) in
        [("voter", &conf.voters), ("learner", &conf.learners), ("outgoing voter", &conf.voters_outgoing)]
    {
        for id in nodes {
            if members.iter().all(|member| member.id != *id) {
                let link = links.iter().find(|link| link.id == *id);
                let own = *id == node.id;
                let raft_addr = link
                    .and_then(|link| link.raft_addr.clone())
                    .or_else(|| own.then(|| api.service.settings.raft_addr.clone()));
                let http_addr = NodeId::new(*id).and_then(|id| api.service.node.service_addr(id));
                members.push(Member { id: *id, role, raft_addr, http_addr });
            }
        }
    }
    members.sort_by_key(|member| member.id);
    let body = json!({ "leader": node.leader, "applied": node.applied, "members": members });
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
    administer(&api, &head, Task::Set(member)).await
}

/// Handles `DELETE /members/{id}`.
pub(super) async fn remove(
    State(api): Shared,
    Path(id): Path<String>,
    head: Head,
) -> Result<Response, Failure> {
    let id = id.parse().map_err(|_| Failure::bad_request(format!("`{id}` is not a node id")))?;
    let [force] = text::query(head.uri.query(), ["force"]).map_err(Failure::bad_request)?;
    administer(&api, &head, Task::Remove { id: node_id(id)?, force: force.is_some() }).await
}

/// Handles `POST /transfer`.
pub(super) async fn transfer(State(api): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    check_json(head.content_type.as_ref())?;
    let body = api.body(body, MAX_BODY, &head).await?;
    let To { to } = serde_json::from_slice(&body.bytes).map_err(Failure::bad_request)?;
    administer(&api, &head, Task::Transfer(node_id(to)?)).await
}

fn node_id(id: u64) -> Result<NodeId, Failure> {
    NodeId::new(id).ok_or_else(|| Failure::bad_request("a node id must be at least 1"))
}

/// Creates a success response. Describes what happened and, after a change, the new configuration.
fn done(happened: String, applied: Option<&Changed>) -> Response {
    json(StatusCode::OK, &described(happened, applied))
}

fn described(happened: String, applied: Option<&Changed>) -> Map<String, Value> {
    let mut body = Map::from_iter([("happened".to_string(), json!(happened))]);
    if let Some(applied) = applied {
        let ids = |nodes: &[NodeId]| json!(nodes.iter().map(|id| id.get()).collect::<Vec<_>>());
        body.insert("index".to_string(), json!(applied.index.get()));
        body.insert("voters".to_string(), ids(&applied.now.voters));
        body.insert("learners".to_string(), ids(&applied.now.learners));
    }
    body
}

/// The result of an attempt, with the response for the client.
type Tried = Attempt<Result<Response, Error>>;

/// Runs a task on the leader, and tries again until the outcome is known or the deadline has come.
async fn administer(api: &Api, head: &Head, task: Task) -> Result<Response, Failure> {
    info!(api.service.settings.log, "administration requested"; "task" => format!("{task:?}"));
    let here = || async {
        let mut attempts = Attempts::default();
        loop {
            let view = api.service.node.view();
            let tried =
                attempt(api, head, task.clone()).await.unwrap_or_else(|error| Attempt::Refused(Err(error)));
            if let Some(answer) = attempts.after(tried, Instant::now() + AGAIN >= head.deadline) {
                return answer;
            }
            api.service.node.changed_from(view, AGAIN).await;
        }
    };
    api.service.with_leader(head.deadline, here).await.map_err(|error| match error {
        Error::Unknown(why) => Failure::change_unknown(why),
        error => Failure::unavailable(format!("nothing was done: {error}")),
    })
}

async fn attempt(api: &Api, head: &Head, task: Task) -> Result<Tried, Error> {
    let node = &api.service.node;
    let (result, repeatable) = match task {
        Task::Set(member) => {
            let happened = happened(&member, &current_members(api, head).await?);
            let (id, votes) = (member.id, member.votes);
            let changed = node.set_member(member, head.deadline).await;
            let mut body = changed.map(|changed| described(happened, Some(&changed)));
            if votes
                && let Ok(body) = &mut body
                && let Ok(health) = timeout_at(head.deadline, node.cluster_health()).await
                && let Some(warning) = health.warning_for_new_voter(id, None)
            {
                body.insert("warning".to_owned(), warning.into());
            }
            // The next leader can do the rest.
            (body.map(|body| json(StatusCode::OK, &body)), true)
        }
        Task::Remove { id, force } => {
            let now = current_members(api, head).await?;
            let is_member =
                [&now.voters, &now.learners, &now.voters_outgoing].iter().any(|it| it.contains(&id.get()));
            let single = ConfChangeSingle { kind: ConfChangeKind::Remove, node: Some(id) };
            let changed = match is_member {
                true => node.change(vec![single], AddressBook::default(), force, head.deadline).await,
                false => Err(AdminError::Refused(format!("node {id} is not a member"))),
            };
            (changed.map(|changed| done(format!("node {id} is removed"), Some(&changed))), false)
        }
        Task::Transfer(to) => {
            let transferred = node.transfer(Some(to), head.deadline).await;
            (transferred.map(|()| done(format!("leadership was transferred to node {to}"), None)), false)
        }
    };
    let respond = |failure: Failure| Ok(failure.into_response());
    Ok(match result {
        Ok(response) => Attempt::Decided(Ok(response)),
        Err(AdminError::NotLeader) => Attempt::NotDone(Err(Error::no_leader(node.view()))),
        Err(AdminError::NotDone(why)) => Attempt::NotDone(respond(Failure::conflict(why))),
        Err(AdminError::Unreachable(why)) => Attempt::Refused(respond(Failure::unavailable(why))),
        Err(ref error @ AdminError::StillLearner { ref changed, responds, .. }) => {
            let mut body = described(error.to_string(), Some(changed));
            body.insert("responds".to_string(), json!(responds));
            Attempt::Decided(Ok(json(StatusCode::ACCEPTED, &body)))
        }
        Err(AdminError::Refused(why)) => Attempt::Refused(respond(Failure::conflict(why))),
        Err(error @ AdminError::TakenBy(_)) => Attempt::Decided(respond(Failure::taken(error))),
        Err(error) => Attempt::Unknown { answer: Err(Error::Unknown(error.to_string())), repeatable },
    })
}

/// Returns the members, with every change that was acknowledged before.
async fn current_members(api: &Api, head: &Head) -> Result<Members, Error> {
    api.service.confirm(ReadMode::Quorum, head.deadline).await?;
    let status = api.service.node.status().await;
    status.map(|status| status.conf_state).ok_or_else(|| Error::no_leader(api.service.node.view()))
}

/// Says what was done when a member is as it should be. `before` are the members at the start of the request.
fn happened(member: &raft_host::Member, before: &Members) -> String {
    let id = member.id;
    let voted = before.voters.contains(&id.get());
    let had_role = if member.votes { voted } else { before.learners.contains(&id.get()) };
    match (member.replaces, &member.addr) {
        (Some(old), _) => format!("node {id} has replaced node {old} as a voter"),
        (None, None) if had_role => format!("node {id} already has this role"),
        (None, Some(addr)) if had_role => format!("node {id} already has this role; its address is {addr}"),
        _ if member.votes => format!("node {id} is a voter now"),
        _ if voted => format!("node {id} is now a learner and no longer votes"),
        _ => format!("node {id} is added as a learner"),
    }
}
