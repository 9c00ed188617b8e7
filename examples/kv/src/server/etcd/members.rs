//! The list of members, and the changes of the members and the leader that etcd's protocol can request.

use std::time::Duration;

use raft_core::RoleKind;
use raft_etcd::messages::{
    Member, MemberListRequest, MemberListResponse, MemberPromoteRequest, MemberPromoteResponse,
    MemberRemoveRequest, MemberRemoveResponse, MoveLeaderRequest, MoveLeaderResponse,
};
use raft_etcd::{Code, Error};
use raft_host::AdminError;
use raft_host::admin::{ListedMember, Request, Response, Role};
use tokio::time::Instant;

use super::api::{Api, Caller};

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
    Ok(MemberListResponse { members: describe(api, caller, now).await, header: api.header() })
}

async fn members(api: &Api, is_linearizable: bool) -> Result<Vec<ListedMember>, Error> {
    let service = &api.service;
    if is_linearizable {
        service.confirm(service.deadline()).await?;
    }
    let mut members = service.node.members().await.ok_or(Error::TIMEOUT)?.members;
    members.retain(|member| member.role != Role::OutgoingVoter);
    Ok(members)
}

async fn describe(api: &Api, caller: &Caller, members: Vec<ListedMember>) -> Vec<Member> {
    let ids: Vec<u64> = members.iter().map(|member| member.id.get()).collect();
    let urls = api.service.client_urls(&ids, caller.identity().token).await;
    let scheme = if api.service.settings.encrypts_peers { "https" } else { "http" };
    let member = |(member, url): (ListedMember, Option<String>)| Member {
        id: member.id.get(),
        name: format!("node-{}", member.id),
        peer_urls: member.raft_addr.map(|addr| format!("{scheme}://{addr}")).into_iter().collect(),
        client_urls: url.into_iter().collect(),
        is_learner: member.role == Role::Learner,
    };
    members.into_iter().zip(urls).map(member).collect()
}

fn find(members: &mut [ListedMember], id: u64) -> Result<&mut ListedMember, Error> {
    let found = members.iter_mut().find(|member| member.id.get() == id);
    found.ok_or_else(|| refusal(Code::NotFound, "member not found"))
}

/// Carries out a request. `refused` is the error if the leader refuses. etcd's texts leave no room for the
/// reason, so only the log has it.
async fn administer(
    api: &Api,
    request: Request,
    deadline: Instant,
    refused: Error,
) -> Result<Response, Error> {
    api.service.node.administer(request).deadline(deadline).await.map_err(|error| match error {
        AdminError::NoLeader(_) => Error::NO_LEADER,
        AdminError::Refused(_) | AdminError::NotDone(_) | AdminError::StillLearner { .. } => refused,
        AdminError::NotAMember(_) => refusal(Code::NotFound, "member not found"),
        AdminError::TakenBy(_) => Error::LEADER_CHANGED,
        _ => Error::TIMEOUT,
    })
}

pub(super) async fn remove(
    api: &Api,
    caller: &Caller,
    request: &MemberRemoveRequest,
) -> Result<MemberRemoveResponse, Error> {
    let (deadline, mut members) = (api.service.deadline(), members(api, true).await?);
    let id = find(&mut members, request.id)?.id;
    members.retain(|member| member.id != id);
    let refused = match members.iter().all(|member| member.role != Role::Voter) {
        true => {
            refusal(Code::FailedPrecondition, "re-configuration failed due to not enough started members")
        }
        false => refusal(Code::Unavailable, "unhealthy cluster"),
    };
    administer(api, Request::Remove { id, force: false }, deadline, refused).await?;
    Ok(MemberRemoveResponse { members: describe(api, caller, members).await, header: api.header() })
}

pub(super) async fn promote(
    api: &Api,
    caller: &Caller,
    request: &MemberPromoteRequest,
) -> Result<MemberPromoteResponse, Error> {
    let mut members = members(api, true).await?;
    let member = find(&mut members, request.id)?;
    if member.role != Role::Learner {
        return Err(refusal(Code::FailedPrecondition, "can only promote a learner member"));
    }
    let deadline = api.service.deadline().min(Instant::now() + CATCH_UP);
    let refused =
        refusal(Code::FailedPrecondition, "can only promote a learner member which is in sync with leader");
    administer(api, Request::SetMember(raft_host::Member::new(member.id, true)), deadline, refused).await?;
    member.role = Role::Voter;
    Ok(MemberPromoteResponse { members: describe(api, caller, members).await, header: api.header() })
}

pub(super) async fn move_leader(api: &Api, request: &MoveLeaderRequest) -> Result<MoveLeaderResponse, Error> {
    let (service, deadline) = (&api.service, api.service.deadline());
    if service.node.view().role != RoleKind::Leader {
        return Err(refusal(Code::FailedPrecondition, "not leader"));
    }
    let refused = refusal(Code::FailedPrecondition, "bad leader transferee");
    let to = match find(&mut members(api, false).await?, request.target_id) {
        Ok(member) if member.role == Role::Voter => member.id,
        _ => return Err(refused),
    };
    if to != service.settings.id {
        administer(api, Request::Transfer(Some(to)), deadline, refused).await?;
    }
    Ok(MoveLeaderResponse { header: api.header() })
}
