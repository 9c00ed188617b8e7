//! Membership changes and leadership transfers.

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use raft_host::driver::Members;
use raft_host::{AddressBook, AdminError, Changed, Status};
use raft_kv::attempts::Attempt;
use raft_proto::{ConfChangeKind, ConfChangeSingle, NodeId};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use slog::info;

use super::leader::{Kind, Tried};
use super::request::{self, Head};
use super::response::{self, Failure};
use super::{Server, Shared};
use crate::web::failure::check_json;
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
pub(super) async fn list(State(server): Shared) -> Result<Response, Failure> {
    let Some(node) = server.app.node.status().await else {
        return Err(Failure::unavailable("the node does not answer"));
    };
    let links = server.app.node.links();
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
                    .or_else(|| own.then(|| server.app.raft_addr.clone()));
                let http_addr = NodeId::new(*id).and_then(|id| server.app.node.service_addr(id));
                members.push(Member { id: *id, role, raft_addr, http_addr });
            }
        }
    }
    members.sort_by_key(|member| member.id);
    let body = json!({ "leader": node.leader, "applied": node.applied, "members": members });
    Ok(response::json(StatusCode::OK, &body))
}

/// Handles `POST /members`.
pub(super) async fn add(State(server): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    check_json(head.content_type.as_ref())?;
    let body = request::body(body, MAX_BODY, &server.budget, &head).await?;
    let Add { id, raft_addr, role, replaces } =
        serde_json::from_slice(&body.bytes).map_err(Failure::bad_request)?;
    let mut member = raft_host::Member::new(node_id(id)?, role == Role::Voter);
    (member.addr, member.replaces) = (raft_addr, replaces.map(node_id).transpose()?);
    // Programs may add a node first and start it afterwards.
    member.may_be_down = head.uri.query() != Some("if-reachable");
    if member.replaces.is_some() && (role != Role::Voter || member.replaces == Some(member.id)) {
        return Err(Failure::bad_request("only a voter can replace a node, and not itself"));
    }
    server.administer(&head, body.bytes.clone(), Task::Set(member)).await
}

/// Handles `DELETE /members/{id}`.
pub(super) async fn remove(
    State(server): Shared,
    Path(id): Path<String>,
    head: Head,
) -> Result<Response, Failure> {
    let id = id.parse().map_err(|_| Failure::bad_request(format!("`{id}` is not a node id")))?;
    let [force] = text::query(head.uri.query(), ["force"]).map_err(Failure::bad_request)?;
    server.administer(&head, Bytes::new(), Task::Remove { id: node_id(id)?, force: force.is_some() }).await
}

/// Handles `POST /transfer`.
pub(super) async fn transfer(State(server): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    check_json(head.content_type.as_ref())?;
    let body = request::body(body, MAX_BODY, &server.budget, &head).await?;
    let To { to } = serde_json::from_slice(&body.bytes).map_err(Failure::bad_request)?;
    server.administer(&head, body.bytes.clone(), Task::Transfer(node_id(to)?)).await
}

fn node_id(id: u64) -> Result<NodeId, Failure> {
    NodeId::new(id).ok_or_else(|| Failure::bad_request("a node id must be at least 1"))
}

/// Creates a success response. Describes what happened and, after a change, the new configuration.
fn done(status: StatusCode, happened: String, applied: Option<&Changed>) -> Response {
    response::json(status, &described(happened, applied))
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

impl Server {
    /// Carries out the task on the leader.
    async fn administer(&self, head: &Head, body: Bytes, task: Task) -> Result<Response, Failure> {
        let here = || self.lead(head, task.clone());
        self.insist(head, &body, Kind::Change, here).await
    }

    async fn lead(&self, head: &Head, task: Task) -> Tried {
        info!(self.app.log, "administration requested"; "task" => format!("{task:?}"));
        match task {
            Task::Set(member) => self.set(head, member).await,
            Task::Remove { id, force } => tried(self.remove(head, id, force).await),
            Task::Transfer(to) => {
                let transferred = self.app.node.transfer(Some(to), head.deadline).await;
                let happened = format!("leadership was transferred to node {to}");
                tried(transferred.map(|()| done(StatusCode::OK, happened, None)))
            }
        }
    }

    async fn remove(&self, head: &Head, id: NodeId, force: bool) -> Result<Response, AdminError> {
        let conf = self.own_status().await?.conf_state;
        if ![&conf.voters, &conf.learners, &conf.voters_outgoing].iter().any(|list| list.contains(&id.get()))
        {
            return Err(AdminError::Refused(format!("node {id} is not a member")));
        }
        let single = ConfChangeSingle { kind: ConfChangeKind::Remove, node: Some(id) };
        let applied =
            self.app.node.change(vec![single], AddressBook::default(), force, head.deadline).await?;
        Ok(done(StatusCode::OK, format!("node {id} is removed"), Some(&applied)))
    }

    /// Adds a node, or changes its role or address.
    async fn set(&self, head: &Head, member: raft_host::Member) -> Tried {
        let before = match self.own_status().await {
            Ok(status) => status.conf_state,
            Err(error) => return tried(Err(error)),
        };
        let happened = happened(&member, &before);
        match self.app.node.set_member(member, head.deadline).await {
            Ok(changed) => Attempt::Decided(Ok(done(StatusCode::OK, happened, Some(&changed)))),
            // The next leader can do the rest.
            Err(error @ AdminError::Unknown(_)) => {
                Attempt::Unknown { answer: Err(Failure::change_unknown(error)), repeatable: true }
            }
            Err(error) => tried(Err(error)),
        }
    }

    /// Returns this node's status.
    ///
    /// # Errors
    /// Returns [`AdminError::NotLeader`] if this node doesn't lead.
    async fn own_status(&self) -> Result<Status, AdminError> {
        let status = self.app.node.status().await;
        status.filter(|status| status.leader == Some(status.id)).ok_or(AdminError::NotLeader)
    }
}

/// Returns what the result of a task says about its outcome.
fn tried(result: Result<Response, AdminError>) -> Tried {
    match result {
        Ok(response) => Attempt::Decided(Ok(response)),
        Err(error @ AdminError::NotLeader) => Kind::Change.not_done(error),
        Err(AdminError::NotDone(why)) => Attempt::NotDone(Err(Failure::conflict(why))),
        Err(AdminError::Unreachable(why)) => Attempt::Refused(Err(Failure::unavailable(why))),
        Err(ref error @ AdminError::StillLearner { ref changed, responds, .. }) => {
            let mut body = described(error.to_string(), Some(changed));
            body.insert("responds".to_string(), json!(responds));
            Attempt::Decided(Ok(response::json(StatusCode::ACCEPTED, &body)))
        }
        Err(AdminError::Refused(why)) => Attempt::Refused(Err(Failure::conflict(why))),
        Err(error @ AdminError::TakenBy(_)) => Attempt::Decided(Err(Failure::taken(error))),
        Err(error) => Kind::Change.unknown(error),
    }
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
