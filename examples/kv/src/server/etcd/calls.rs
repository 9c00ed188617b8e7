//! Starts a call, whether it came as gRPC or as JSON.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_etcd::wire::{Form, Replies, Requests};
use raft_etcd::{Code, Error};
use tokio::time::{Instant, timeout, timeout_at};

use super::api::{Api, Caller, decode};
use super::outlet::{Outlet, PART};
use super::timeout::{ClientDeadline, conclude};
use super::{cluster, health, locks, range_stream, streams, unary};
use crate::access::Right;
use crate::server::budget::Budget;
use crate::server::service::{Counted, Service, by_deadline};
use crate::task::spawn;

/// The time for which the error of a waiter is held back, so that its key is deleted first.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the names of the service and the method in a path of gRPC, such as `KV/Range`.
pub(super) fn method(path: &str) -> Option<&str> {
    let (package, method) = path.rsplit_once('.')?;
    let expected = match method.split_once('/')?.0 {
        "Lock" => "/v3lockpb",
        "Election" => "/v3electionpb",
        "Health" => "/grpc.health.v1",
        _ => "/etcdserverpb",
    };
    (package == expected).then_some(method)
}

/// Returns the right that a call needs at least, or `None` if it is open to everyone. A transaction that
/// writes needs more.
fn needed(method: &str) -> Option<Right> {
    match method {
        "Auth/Authenticate" | "Health/Check" | "Health/Watch" => None,
        "KV/Put"
        | "KV/DeleteRange"
        | "KV/Compact"
        | "Lease/LeaseGrant"
        | "Lease/LeaseRevoke"
        | "Lease/LeaseKeepAlive"
        | "Lock/Lock"
        | "Lock/Unlock"
        | "Election/Campaign"
        | "Election/Proclaim"
        | "Election/Resign" => Some(Right::Write),
        "Maintenance/Defragment"
        | "Maintenance/MoveLeader"
        | "Cluster/MemberRemove"
        | "Cluster/MemberPromote" => Some(Right::Admin),
        // The other calls change nothing, or aren't supported.
        _ => Some(Right::Read),
    }
}

/// Returns whether a call can have several responses.
pub(super) fn is_stream(method: &str) -> bool {
    matches!(
        method,
        "Watch/Watch"
            | "Lease/LeaseKeepAlive"
            | "Maintenance/Snapshot"
            | "KV/RangeStream"
            | "Election/Observe"
            | "Health/Watch"
    )
}

/// Returns whether the only response to a call waits for other clients.
pub(super) fn is_wait(method: &str) -> bool {
    matches!(method, "Lock/Lock" | "Election/Campaign")
}

/// Returns the budget for the requests of a call with this path.
pub(super) fn budget<'a>(service: &'a Service, path: &str) -> &'a Budget {
    if path.ends_with("/LeaseKeepAlive") { &service.renewals } else { &service.requests }
}

/// Checks that a client may make a call on this node now.
pub(super) fn admit(api: &Api, method: &str, caller: &Caller) -> Result<(), Error> {
    needed(method).map_or(Ok(()), |needed| caller.needs(needed))?;
    if method.starts_with("Health/") {
        Ok(())
    } else if api.service.node.is_removed() && method != "Maintenance/Status" {
        Err(Error::MEMBER_REMOVED)
    } else if caller.needs_leader && api.service.node.view().leader.is_none() {
        Err(Error::NO_LEADER)
    } else {
        Ok(())
    }
}

/// Starts a call, and returns the body of its response. `method` is the name of the service and that of the
/// method: `KV/Range`.
pub(super) async fn start(
    api: &Arc<Api>,
    method: &str,
    caller: Caller,
    requests: Requests,
    form: Form,
) -> Result<Replies, Error> {
    let mut counted = Counted::begin(method, caller.timeout);
    let deadline = caller.deadline;
    let started = start_counted(api, method, caller, requests, form, &mut counted).await;
    let started = conclude(deadline, started).await;
    counted.end(&started);
    started
}

async fn start_counted(
    api: &Arc<Api>,
    method: &str,
    caller: Caller,
    mut requests: Requests,
    form: Form,
    counted: &mut Counted,
) -> Result<Replies, Error> {
    admit(api, method, &caller)?;
    let deadline = api.service.deadline();
    // The calls that are for everyone must change nothing.
    if needed(method).is_some() {
        api.service.enable(deadline).await?;
    }
    if is_stream(method) {
        let (outlet, replies) = Outlet::new(form);
        spawn(stream(api.clone(), method.to_owned(), caller, requests, outlet, counted.take()));
        return Ok(replies);
    }
    let request = only_request(&mut requests, deadline).await?;
    if is_wait(method) {
        let (outlet, replies) = Outlet::new(form);
        spawn(wait(api.clone(), method.to_owned(), caller, (request, requests), outlet, counted.take()));
        return Ok(replies);
    }
    let answer = async {
        let deadline = deadline.min(api.service.deadline());
        unary::answer(api, method, &caller, request, form, deadline).await
    };
    let response = by_deadline(caller.deadline.map(ClientDeadline::for_steps), answer).await?;
    if response.value.len() <= 2 * PART && !response.counts() {
        return Ok(Replies::whole(response.value.into(), form));
    }
    let (outlet, replies) = Outlet::new(form);
    spawn(async move {
        let sent = outlet.send_encoded(response).await;
        outlet.end(sent).await;
    });
    Ok(replies)
}

/// Reads the request of a call that has one. Its memory counts until `requests` is dropped.
async fn only_request(requests: &mut Requests, deadline: Instant) -> Result<Bytes, Error> {
    let request = timeout_at(deadline, requests.next()).await.map_err(|_| Error::TIMEOUT)?;
    request.ok_or(Error::new(Code::InvalidArgument, "the request has no message"))?
}

/// Serves a stream.
async fn stream(
    api: Arc<Api>,
    method: String,
    caller: Caller,
    mut requests: Requests,
    outlet: Outlet,
    counted: Counted,
) {
    let (api, to) = (&api, &outlet);
    let serve = async {
        match method.as_str() {
            "Watch/Watch" => return streams::watch(api, requests, to).await,
            "Lease/LeaseKeepAlive" => return streams::keep_alive(api, requests, to).await,
            "Maintenance/Snapshot" => return cluster::snapshot(api, to).await,
            _ => {}
        }
        let request = only_request(&mut requests, api.service.deadline()).await?;
        // Boxed, so that the many streams of watches don't pay for their state.
        match method.as_str() {
            "KV/RangeStream" => Box::pin(range_stream::serve(api, decode(request)?, to)).await,
            "Election/Observe" => Box::pin(locks::observe(api, decode(request)?, to)).await,
            _ => health::watch(api, decode(request)?, to).await,
        }
    };
    let result = match needed(&method) {
        Some(needed) => while_allowed(api, &caller, needed, to, serve).await,
        None => serve.await,
    };
    let result = conclude(caller.deadline, result).await;
    counted.end(&result);
    outlet.end(result).await;
}

/// Serves a call that waits in a queue. It has a task of its own, which cleans up if the client cancels it.
async fn wait(
    api: Arc<Api>,
    method: String,
    mut caller: Caller,
    (request, held): (Bytes, Requests),
    outlet: Outlet,
    counted: Counted,
) {
    // Without a leader, the waiter could neither leave the queue nor win on another node.
    caller.needs_leader = false;
    let _delays_stop = api.service.waiters.subscribe();
    let (mut joining, mut joined) = (pin!(locks::join(&api, &method, request, &outlet)), None);
    let won = async {
        let waiter = joined.insert(joining.as_mut().await).as_mut().map_err(|error| error.clone())?;
        drop(held);
        locks::win(&api, &method, waiter, &outlet).await
    };
    let result = while_allowed(&api, &caller, Right::Write, &outlet, won).await;
    let result = conclude(caller.deadline, result).await;
    counted.end(&result);
    let Err(error) = result else { return };
    let mut leaving = Box::pin(async {
        let joined = if let Some(joined) = joined { joined } else { joining.await };
        if let Ok(waiter) = joined {
            waiter.leave(&api.service).await;
        }
    });
    let has_left = timeout(LEAVE_TIMEOUT, &mut leaving).await.is_ok();
    outlet.clone().end(Err(error)).await;
    if !has_left {
        leaving.await;
    }
}

/// Runs a long call until it is complete, or may no longer continue.
async fn while_allowed(
    api: &Api,
    caller: &Caller,
    needed: Right,
    outlet: &Outlet,
    serve: impl Future<Output = Result<(), Error>>,
) -> Result<(), Error> {
    let service = &api.service;
    tokio::select! {
        biased;
        denied = service.withdrawn(|now| now.right_of(caller.identity()), needed) => Err(denied.into()),
        result = serve => result,
        unfit = service.unfit(caller.needs_leader) => Err(unfit.into()),
        () = service.stopped() => Err(Error::STOPPED),
        gone = outlet.closed() => Err(gone),
    }
}
