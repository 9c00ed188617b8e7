//! The calls that have one response.

use bytes::Bytes;
use prost::Message;
use raft_etcd::messages::{
    AuthStatusResponse, AuthenticateRequest, AuthenticateResponse, DefragmentResponse, HashKVRequest,
    HashKVResponse, HashResponse, LeaseLeasesResponse, LeaseStatus, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse, ResponseHeader, TxnRequest, Write, Written,
};
use raft_etcd::wire::Form;
use raft_etcd::{Code, Error};
use tokio::time::Instant;

use super::api::{Api, Caller, decode};
use super::outlet::{encode, weight};
use super::{cluster, health, locks, members};
use crate::access::Right;
use crate::server::service::{Charged, Service};

type Encoded = Result<Charged<Vec<u8>>, Error>;

/// Answers a call, in this form.
pub(super) async fn answer(
    api: &Api,
    method: &str,
    caller: &Caller,
    request: Bytes,
    form: Form,
    deadline: Instant,
) -> Encoded {
    let service = &api.service;
    let write = match method {
        "KV/Range" => {
            let mut response = service.range(decode(request)?, weight(form), deadline).await?;
            api.complete(&mut response.value.header);
            return encode(service, response, move |response| form.whole(&response)).await;
        }
        "KV/Txn" => match decode(request)? {
            txn if Service::reads_only(&txn) => return Box::pin(read_txn(api, txn, form, deadline)).await,
            txn => caller.needs(Right::Write).map(|()| Write::Txn(txn))?,
        },
        "KV/Put" => Write::Put(decode(request)?),
        "KV/DeleteRange" => Write::DeleteRange(decode(request)?),
        "KV/Compact" => Write::Compact(decode(request)?),
        "Lease/LeaseGrant" => Write::LeaseGrant(decode(request)?),
        "Lease/LeaseRevoke" => Write::LeaseRevoke(decode(request)?),
        _ => return Box::pin(rare(api, method, caller, request, form)).await,
    };
    // Boxed, so that a read doesn't copy the state of a write.
    Box::pin(apply(api, write, form, deadline)).await
}

async fn read_txn(api: &Api, txn: TxnRequest, form: Form, deadline: Instant) -> Encoded {
    let mut response = api.service.read_txn(txn, weight(form), deadline).await?;
    api.complete(&mut response.value.header);
    encode(&api.service, response, move |response| form.whole(&response)).await
}

async fn apply(api: &Api, write: Write, form: Form, deadline: Instant) -> Encoded {
    let service = &api.service;
    let written = service.write(write, weight(form), deadline).await?;
    let ids = api.header_at(0).unwrap_or_default();
    macro_rules! complete {
        ($written:expr, $($kind:ident)*) => {
            match $written {
                Written::Enable(header) => form.whole(&header),
                $(Written::$kind(mut response) => {
                    let revision = response.header.map_or(0, |header| header.revision);
                    response.header = Some(ResponseHeader { revision, ..ids });
                    form.whole(&response)
                })*
            }
        };
    }
    encode(
        service,
        written,
        move |written| complete!(written, Put DeleteRange Txn LeaseGrant LeaseRevoke Compact),
    )
    .await
}

/// Answers any other call.
async fn rare(api: &Api, method: &str, caller: &Caller, request: Bytes, form: Form) -> Encoded {
    match method {
        "Lease/LeaseTimeToLive" => finish(api, time_to_live(api, &decode(request)?).await?, form).await,
        "Lease/LeaseLeases" => {
            let (ids, header) = (api.service.leases().await?, api.header());
            let list = move |ids: Vec<i64>| {
                let leases = ids.into_iter().map(|id| LeaseStatus { id }).collect();
                form.whole(&LeaseLeasesResponse { header, leases })
            };
            encode(&api.service, ids, list).await
        }
        "Cluster/MemberList" => finish(api, members::list(api, caller, &decode(request)?).await?, form).await,
        "Cluster/MemberRemove" => {
            finish(api, members::remove(api, caller, &decode(request)?).await?, form).await
        }
        "Cluster/MemberPromote" => {
            finish(api, members::promote(api, caller, &decode(request)?).await?, form).await
        }
        "Maintenance/MoveLeader" => {
            finish(api, members::move_leader(api, &decode(request)?).await?, form).await
        }
        "Maintenance/Status" => finish(api, cluster::status(api).await?, form).await,
        "Maintenance/Alarm" => finish(api, cluster::alarm(api, caller, &decode(request)?).await?, form).await,
        "Maintenance/Defragment" => finish(api, defragment(api).await?, form).await,
        "Auth/Authenticate" => finish(api, authenticate(api, decode(request)?)?, form).await,
        "Auth/AuthStatus" => {
            let enabled = api.service.settings.credentials.borrow().tokens.is_some();
            finish(api, AuthStatusResponse { header: api.header(), enabled, auth_revision: 1 }, form).await
        }
        "Maintenance/HashKV" => finish(api, hash(api, decode(request)?).await?, form).await,
        "Maintenance/Hash" => {
            let HashKVResponse { header, hash, .. } = hash(api, HashKVRequest::default()).await?;
            finish(api, HashResponse { header, hash }, form).await
        }
        "Lock/Unlock" => finish(api, locks::unlock(api, decode(request)?).await?, form).await,
        "Election/Proclaim" => finish(api, locks::proclaim(api, decode(request)?).await?, form).await,
        "Election/Resign" => finish(api, locks::resign(api, decode(request)?).await?, form).await,
        "Election/Leader" => finish(api, locks::leader(api, decode(request)?).await?, form).await,
        "Health/Check" => finish(api, health::check(api, &decode(request)?)?, form).await,
        _ => Err(unsupported(method)),
    }
}

/// Returns the error for a call that raft-kv doesn't have.
pub(super) fn unsupported(call: &str) -> Error {
    let advice = match call.starts_with("Cluster/Member") || call.starts_with("/v3/cluster/member/") {
        true => "use `raft-kv member add` to add a member or to change its address",
        false => "its HTTP API may do what you need",
    };
    Error::new(Code::Unimplemented, format!("raft-kv doesn't support {call}; {advice}"))
}

/// Computes a checksum from this node's own state, so that it needs no leader.
async fn hash(api: &Api, request: HashKVRequest) -> Result<HashKVResponse, Error> {
    let sum = api.service.checksum(request.revision).await?;
    let header = api.header_at(sum.current);
    Ok(HashKVResponse {
        header,
        hash: sum.hash,
        compact_revision: sum.compacted,
        hash_revision: sum.revision,
    })
}

/// Encodes a response that doesn't count towards the budget yet.
async fn finish(api: &Api, response: impl Message + 'static, form: Form) -> Encoded {
    let bytes = response.encoded_len() as u64 * weight(form);
    let reserved = api.service.reserve(bytes, api.service.deadline()).await?;
    encode(&api.service, reserved.map(|()| response), move |response| form.whole(&response)).await
}

async fn time_to_live(api: &Api, request: &LeaseTimeToLiveRequest) -> Result<LeaseTimeToLiveResponse, Error> {
    let lease = api.service.lease(request.id, request.keys).await?;
    let (ttl, granted_ttl, keys) = lease.map_or((-1, 0, Vec::new()), |it| (it.left, it.ttl, it.keys));
    Ok(LeaseTimeToLiveResponse { header: api.header(), id: request.id, ttl, granted_ttl, keys })
}

/// Accepts a token as the password of any user, because etcd's clients can't send one in another way.
fn authenticate(api: &Api, request: AuthenticateRequest) -> Result<AuthenticateResponse, Error> {
    let credentials = api.service.settings.credentials.borrow().clone();
    let tokens = credentials.tokens.as_ref().ok_or(Error::AUTH_NOT_ENABLED)?;
    tokens.right_of(request.password.as_bytes()).ok_or(Error::AUTH_FAILED)?;
    Ok(AuthenticateResponse { header: api.header(), token: request.password })
}

/// Frees the disk space of the keys and revisions that were removed before.
async fn defragment(api: &Api) -> Result<DefragmentResponse, Error> {
    api.service.catch_up_for_snapshot().await;
    api.service.node.take_snapshot().await.map_err(|error| Error::new(Code::Internal, error.to_string()))?;
    Ok(DefragmentResponse { header: api.header() })
}
