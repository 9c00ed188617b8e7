//! The services `Lock` and `Election`, as translations to a [queue](super::queue).

use bytes::Bytes;
use raft_etcd::messages::{
    CampaignRequest, CampaignResponse, DeleteRangeRequest, KeyValue, LeaderKey, LeaderRequest,
    LeaderResponse, LockRequest, LockResponse, ProclaimRequest, ProclaimResponse, PutRequest, RangeRequest,
    Request, ResignRequest, ResignResponse, TxnResponse, UnlockRequest, UnlockResponse, WatchCreateRequest,
    Write, Written,
};
use raft_etcd::{Code, Error};

use super::api::{Api, decode};
use super::outlet::{Outlet, encode, weight};
use super::queue::{Changes, Queue, Waiter, created_at, deletion, only_if, patiently, write};
use crate::server::error::Error as Unserved;
use crate::server::service::Charged;

/// Returns an error as etcd's two services report it: with the text, but without a code.
fn failure(text: &'static str) -> Error {
    Error::new(Code::Unknown, text)
}

/// Drops the code of an invalid request, as etcd does here. Errors that clients retry keep theirs.
fn uncoded(error: Unserved) -> Error {
    match Error::from(error) {
        Error { code: Code::InvalidArgument | Code::NotFound, text } => Error::new(Code::Unknown, text),
        error => error,
    }
}

/// Begins `Lock/Lock` or `Election/Campaign`.
pub(super) async fn join(api: &Api, method: &str, request: Bytes, outlet: &Outlet) -> Result<Waiter, Error> {
    let CampaignRequest { name, lease, value } = match method {
        "Lock/Lock" => {
            let LockRequest { name, lease } = decode(request)?;
            CampaignRequest { name, lease, value: Bytes::new() }
        }
        _ => decode(request)?,
    };
    Waiter::join(&api.service, &name, lease, value, outlet).await.map_err(uncoded)
}

/// Responds to that call once the waiter has won.
pub(super) async fn win(api: &Api, method: &str, waiter: &mut Waiter, outlet: &Outlet) -> Result<(), Error> {
    let is_lock = method == "Lock/Lock";
    let lost = failure(if is_lock { "mutex: session is expired" } else { "election: not leader" });
    let header = api.header_at(waiter.wait(&api.service).await?.ok_or(lost)?);
    let Waiter { queue, key, lease, created, .. } = &*waiter;
    let response = if is_lock {
        outlet.form.whole(&LockResponse { header, key: key.clone() })
    } else {
        let leader = LeaderKey { name: queue.name(), key: key.clone(), rev: *created, lease: *lease };
        outlet.form.whole(&CampaignResponse { header, leader: Some(leader) })
    };
    outlet.send_encoded(Charged::free(response)).await
}

pub(super) async fn unlock(api: &Api, request: UnlockRequest) -> Result<UnlockResponse, Error> {
    let delete = Write::DeleteRange(DeleteRangeRequest { key: request.key, ..DeleteRangeRequest::default() });
    match write(&api.service, delete).await.map_err(uncoded)? {
        Written::DeleteRange(deleted) => {
            Ok(UnlockResponse { header: api.header_at(deleted.header.unwrap_or_default().revision) })
        }
        _ => Err(Unserved::mismatch().into()),
    }
}

/// Changes a candidate's key, unless it was deleted since its campaign.
async fn change(
    api: &Api,
    candidate: Option<LeaderKey>,
    change: impl FnOnce(LeaderKey) -> Request,
) -> Result<TxnResponse, Error> {
    let candidate = candidate.ok_or(failure("\"leader\" field must be provided"))?;
    let request = only_if(created_at(&candidate.key, candidate.rev), change(candidate));
    let Written::Txn(mut response) = write(&api.service, Write::Txn(request)).await.map_err(uncoded)? else {
        return Err(Unserved::mismatch().into());
    };
    api.complete(&mut response.header);
    Ok(response)
}

pub(super) async fn proclaim(api: &Api, request: ProclaimRequest) -> Result<ProclaimResponse, Error> {
    let ProclaimRequest { leader, value } = request;
    let put = |LeaderKey { key, lease, .. }| {
        Request::RequestPut(PutRequest { key, value, lease, ignore_lease: lease == 0, ..Default::default() })
    };
    let TxnResponse { header, succeeded, .. } = change(api, leader, put).await?;
    succeeded.then_some(ProclaimResponse { header }).ok_or(failure("election: not leader"))
}

pub(super) async fn resign(api: &Api, request: ResignRequest) -> Result<ResignResponse, Error> {
    Ok(ResignResponse { header: change(api, request.leader, |leader| deletion(leader.key)).await?.header })
}

/// Returns the revision that a read of the leader has seen, and its key.
async fn read_leader(api: &Api, request: RangeRequest) -> Result<(i64, Option<KeyValue>), Unserved> {
    let found = api.service.range(request, 1, api.service.deadline()).await?.value;
    Ok((found.header.unwrap_or_default().revision, found.kvs.into_iter().next()))
}

pub(super) async fn leader(api: &Api, request: LeaderRequest) -> Result<LeaderResponse, Error> {
    let (revision, kv) = read_leader(api, Queue::new(&request.name).first()).await?;
    Ok(LeaderResponse {
        header: api.header_at(revision),
        kv: Some(kv.ok_or(failure("election: no leader"))?),
    })
}

/// Sends the leader's key whenever the leader or its value changes.
pub(super) async fn observe(api: &Api, request: LeaderRequest, outlet: &Outlet) -> Result<(), Error> {
    let (service, queue) = (&*api.service, Queue::new(&request.name));
    let (mut revision, mut leader) = read_leader(api, queue.first()).await?;
    let mut sent = None;
    loop {
        if leader.is_none() {
            // The first key of an empty queue leads.
            let changes = Changes::after(service, revision, [queue.puts()])?.next().await?;
            leader = changes.value.into_iter().next().flatten();
            revision = leader.as_ref().map_or(revision, |kv| kv.mod_revision);
        }
        if let Some(kv) = leader {
            let own = WatchCreateRequest { key: kv.key.clone(), ..WatchCreateRequest::default() };
            let changes = Changes::after(service, revision, [own])?;
            // After a compaction, the leader may be the same.
            if sent != Some((kv.key.clone(), kv.mod_revision)) {
                sent = Some(announce(api, revision, kv, outlet).await?);
            }
            'leads: loop {
                // The values share their memory with the store, and `announce` needs the budget.
                let states = changes.next().await?.value;
                for state in states {
                    let Some(kv) = state else { break 'leads };
                    sent = Some(announce(api, kv.mod_revision, kv, outlet).await?);
                }
            }
        }
        let local = RangeRequest { serializable: true, ..queue.first() };
        (revision, leader) = patiently(|| read_leader(api, local.clone())).await?;
    }
}

/// Sends a state of the leader's key to an observer. Returns the key and its revision.
async fn announce(api: &Api, revision: i64, kv: KeyValue, outlet: &Outlet) -> Result<(Bytes, i64), Error> {
    let (service, form, sent) = (&api.service, outlet.form, (kv.key.clone(), kv.mod_revision));
    let bytes = (kv.key.len() + kv.value.len()) as u64 * weight(form);
    let response = LeaderResponse { header: api.header_at(revision), kv: Some(kv) };
    let reserved = patiently(|| service.reserve(bytes, service.deadline())).await?;
    outlet.send_encoded(encode(service, reserved, move |()| Outlet::frame(form, [response])).await?).await?;
    Ok(sent)
}
