//! Starts a call, whether it came as gRPC or as JSON.

use std::sync::Arc;

use raft_etcd::wire::{Form, Replies, Requests};
use raft_etcd::{Code, Error};
use tokio::time::timeout_at;

use super::api::{Api, Caller};
use super::outlet::{Outlet, PART};
use super::{cluster, streams, unary};
use crate::access::Right;
use crate::task::spawn;

/// Returns the right that a call needs at least, or `None` for the call that gets a token. A transaction that
/// writes needs more.
fn needed(method: &str) -> Option<Right> {
    match method {
        "Auth/Authenticate" => None,
        "KV/Put"
        | "KV/DeleteRange"
        | "KV/Compact"
        | "Lease/LeaseGrant"
        | "Lease/LeaseRevoke"
        | "Lease/LeaseKeepAlive" => Some(Right::Write),
        "Maintenance/Defragment" => Some(Right::Admin),
        // The other calls change nothing, or aren't supported.
        _ => Some(Right::Read),
    }
}

/// Returns whether a call can have several responses.
pub(super) fn is_stream(method: &str) -> bool {
    matches!(method, "Watch/Watch" | "Lease/LeaseKeepAlive" | "Maintenance/Snapshot")
}

/// Checks that a client may make a call on this node now.
pub(super) fn admit(api: &Api, method: &str, caller: &Caller) -> Result<(), Error> {
    needed(method).map_or(Ok(()), |needed| caller.needs(needed))?;
    if api.service.is_removed() && method != "Maintenance/Status" {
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
    mut requests: Requests,
    form: Form,
) -> Result<Replies, Error> {
    admit(api, method, &caller)?;
    let deadline = api.service.deadline();
    // The call that is for everyone must change nothing.
    if needed(method).is_some() {
        api.service.enable(deadline).await?;
    }
    if is_stream(method) {
        let (outlet, replies) = Outlet::new(form);
        spawn(stream(api.clone(), method.to_owned(), caller, requests, outlet));
        return Ok(replies);
    }
    let request = timeout_at(deadline, requests.next()).await.map_err(|_| Error::TIMEOUT)?;
    let request = request.ok_or(Error::new(Code::InvalidArgument, "the request has no message"))??;
    let response = unary::answer(api, method, &caller, request, form, deadline).await?;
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

/// Serves a stream until it is complete, or may no longer continue.
async fn stream(api: Arc<Api>, method: String, caller: Caller, requests: Requests, outlet: Outlet) {
    let serve = async {
        match method.as_str() {
            "Watch/Watch" => streams::watch(&api, requests, &outlet).await,
            "Lease/LeaseKeepAlive" => streams::keep_alive(&api, requests, &outlet).await,
            _ => cluster::snapshot(&api, &outlet).await,
        }
    };
    let (service, needed) = (&api.service, needed(&method).unwrap_or(Right::Read));
    let result = tokio::select! {
        biased;
        denied = service.withdrawn(caller.identity(), needed) => Err(denied.into()),
        result = serve => result,
        unfit = service.unfit(caller.needs_leader) => Err(unfit.into()),
        () = service.stopped() => Err(Error::STOPPED),
        () = outlet.closed() => Ok(()),
    };
    outlet.end(result).await;
}
