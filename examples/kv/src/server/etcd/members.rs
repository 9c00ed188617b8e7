//! The list of members, and the changes of the members and the leader that etcd's protocol can request.

use std::time::Duration;

use raft_core::{ReadMode, RoleKind};
use raft_etcd::messages::{
    Member, MemberListRequest, MemberListResponse, MemberPromoteRequest, MemberPromoteResponse,
    MemberRemoveRequest, MemberRemoveResponse, MoveLeaderRequest, MoveLeaderResponse,
};
use raft_etcd::{Code, Error};
use raft_host::driver::Members;
use raft_host::{AddressBook, AdminError, Changed};
use raft_proto::{ConfChangeV2, NodeId};
use slog::info;
use tokio::time::{Instant, sleep};

use super::api::{Api, Caller};
use crate::server::service::AGAIN;

/// The time that a learner gets to catch up. The refusal must arrive within the five seconds of `etcdctl`.
const CATCH_UP: Duration = Duration::from_secs(2);

/// Returns one of etcd's errors, which clients recognise by its code and exact text.
fn refusal(code: Code, text: &str) -> Error {
    Error::new(code, format!("etcdserver: {text}"))
}

pub(super) async fn list(
    api: &Api,
    caller: &Caller,
    request: &MemberListRequest,
) -> Result<MemberListResponse, Error> {
    let now = members(api, request.linearizable).await?;
    Ok(MemberListResponse {
        members: describe(api, caller, &now.voters, &now.learners).await,
        header: api.header(),
    })
}

async fn members(api: &Api, is_linearizable: bool) -> Result<Members, Error> {
    let service = &api.service;
    if is_linearizable {
        service.confirm(ReadMode::Quorum, service.deadline()).await?;
    }
    Ok(service.node.status().await.ok_or(Error::TIMEOUT)?.conf_state)
}

async fn describe(api: &Api, caller: &Caller, voters: &[u64], learners: &[u64]) -> Vec<Member> {
    let (settings, links) = (&api.service.settings, api.service.node.links());
    let mut ids = [voters, learners].concat();
    ids.sort_unstable();
    let urls = api.service.client_urls(&ids, caller.identity().token).await;
    let scheme = if settings.encrypts_peers { "https" } else { "http" };
    let member = |(id, url): (u64, Option<String>)| {
        let addr = match id == settings.id.get() {
            true => Some(&settings.raft_addr),
            false => links.iter().find(|link| link.id == id).and_then(|link| link.raft_addr.as_ref()),
        };
        Member {
            id,
            name: format!("node-{id}"),
            peer_urls: addr.map(|addr| format!("{scheme}://{addr}")).into_iter().collect(),
            client_urls: url.into_iter().collect(),
            is_learner: learners.contains(&id),
        }
    };
    ids.into_iter().zip(urls).map(member).collect()
}

async fn describe_after(api: &Api, caller: &Caller, changed: &Changed) -> Vec<Member> {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|id| id.get()).collect::<Vec<_>>();
    describe(api, caller, &ids(&changed.now.voters), &ids(&changed.now.learners)).await
}

/// Returns the id of a member.
fn find(members: &Members, id: u64) -> Result<NodeId, Error> {
    let found = NodeId::new(id).filter(|_| members.voters.contains(&id) || members.learners.contains(&id));
    found.ok_or_else(|| refusal(Code::NotFound, "member not found"))
}

/// Runs a task on the leader. `refused` is the error if it refuses. etcd's texts leave no room for the
/// reason, so that goes to the log.
async fn administer<T, F: Future<Output = Result<T, AdminError>>>(
    api: &Api,
    task: String,
    deadline: Instant,
    refused: Error,
    attempt: impl Fn() -> F,
) -> Result<T, Error> {
    let log = &api.service.settings.log;
    info!(log, "administration requested"; "task" => &task);
    let error = loop {
        match attempt().await {
            Ok(done) => return Ok(done),
            Err(AdminError::NotDone(_)) if Instant::now() + AGAIN < deadline => sleep(AGAIN).await,
            Err(error) => break error,
        }
    };
    info!(log, "administration failed"; "task" => &task, "reason" => %error);
    Err(match error {
        AdminError::NotLeader => Error::NO_LEADER,
        AdminError::Refused(_) | AdminError::NotDone(_) | AdminError::StillLearner { .. } => refused,
        AdminError::TakenBy(_) => Error::LEADER_CHANGED,
        _ => Error::TIMEOUT,
    })
}

pub(super) async fn remove(
    api: &Api,
    caller: &Caller,
    request: &MemberRemoveRequest,
) -> Result<MemberRemoveResponse, Error> {
    let (deadline, now) = (api.service.deadline(), members(api, true).await?);
    let id = find(&now, request.id)?;
    let refused = match now.voters == [request.id] {
        true => {
            refusal(Code::FailedPrecondition, "re-configuration failed due to not enough started members")
        }
        false => refusal(Code::Unavailable, "unhealthy cluster"),
    };
    let remove =
        || api.service.node.change(ConfChangeV2::remove(id).changes, AddressBook::default(), false, deadline);
    let changed = administer(api, format!("remove node {id}"), deadline, refused, remove).await?;
    Ok(MemberRemoveResponse { members: describe_after(api, caller, &changed).await, header: api.header() })
}

pub(super) async fn promote(
    api: &Api,
    caller: &Caller,
    request: &MemberPromoteRequest,
) -> Result<MemberPromoteResponse, Error> {
    let now = members(api, true).await?;
    let id = find(&now, request.id)?;
    if !now.learners.contains(&request.id) {
        return Err(refusal(Code::FailedPrecondition, "can only promote a learner member"));
    }
    let deadline = api.service.deadline().min(Instant::now() + CATCH_UP);
    let refused =
        refusal(Code::FailedPrecondition, "can only promote a learner member which is in sync with leader");
    let promote = || api.service.node.set_member(raft_host::Member::new(id, true), deadline);
    let changed = administer(api, format!("promote node {id}"), deadline, refused, promote).await?;
    Ok(MemberPromoteResponse { members: describe_after(api, caller, &changed).await, header: api.header() })
}

pub(super) async fn move_leader(api: &Api, request: &MoveLeaderRequest) -> Result<MoveLeaderResponse, Error> {
    let (service, deadline) = (&api.service, api.service.deadline());
    if service.node.view().role != RoleKind::Leader {
        return Err(refusal(Code::FailedPrecondition, "not leader"));
    }
    let refused = refusal(Code::FailedPrecondition, "bad leader transferee");
    let is_voter = members(api, false).await?.voters.contains(&request.target_id);
    let Some(to) = NodeId::new(request.target_id).filter(|_| is_voter) else { return Err(refused) };
    if to != service.settings.id {
        let transfer = || service.node.transfer(Some(to), deadline);
        administer(api, format!("transfer leadership to node {to}"), deadline, refused, transfer).await?;
    }
    Ok(MoveLeaderResponse { header: api.header() })
}
