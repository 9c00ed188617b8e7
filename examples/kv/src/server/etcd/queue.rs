//! The queue behind a lock or an election, in the layout of etcd's client for Go.
//!
//! Each waiter has the key `NAME/LEASE`, with the lease's id in hexadecimal, and the oldest key wins. A
//! waiter watches only its own key and the one before it, so a release wakes one waiter.
//!
//! No server can tell whether its response has arrived. So the key of a call that has succeeded here stays,
//! because deleting it could give the lock two holders.

use bytes::Bytes;
use raft_etcd::messages::{
    Compare, CompareTarget, DeleteRangeRequest, Event, FilterType, KeyValue, LeaseGrantRequest, RangeRequest,
    Request, RequestOp, RequestUnion, Response, SortOrder, SortTarget, TargetUnion, TxnRequest,
    WatchCreateRequest, WatchRequest, Write, Written,
};
use raft_etcd::{Code, Error};
use raft_kv::command::claims::{Action, Claim};
use tokio::time::{sleep, timeout};

use super::outlet::Outlet;
use crate::server::error::Error as Unserved;
use crate::server::service::{AGAIN, Charged, Service, WatchStream, growth_of_put};

/// The time of the lease that a waiter gets if it names none, in seconds.
const DEFAULT_TTL: i64 = 60;

/// The keys of one queue.
pub(super) struct Queue {
    /// The name and a slash.
    prefix: Bytes,
    end: Bytes,
}

impl Queue {
    pub(super) fn new(name: &[u8]) -> Queue {
        Queue { prefix: [name, b"/"].concat().into(), end: [name, b"0"].concat().into() }
    }

    pub(super) fn name(&self) -> Bytes {
        self.prefix.slice(..self.prefix.len() - 1)
    }

    fn key(&self, lease: i64) -> Bytes {
        let id = format!("{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs());
        [&self.prefix, id.as_bytes()].concat().into()
    }

    /// Returns a linearizable read of the oldest key.
    pub(super) fn first(&self) -> RangeRequest {
        RangeRequest {
            key: self.prefix.clone(),
            range_end: self.end.clone(),
            limit: 1,
            sort_target: SortTarget::Create as i32,
            sort_order: SortOrder::Ascend as i32,
            ..RangeRequest::default()
        }
    }

    /// Returns a watch of all keys, for their values.
    pub(super) fn puts(&self) -> WatchCreateRequest {
        let filters = vec![FilterType::Nodelete as i32];
        WatchCreateRequest {
            key: self.prefix.clone(),
            range_end: self.end.clone(),
            filters,
            ..Default::default()
        }
    }
}

/// A key in a queue.
pub(super) struct Waiter {
    pub(super) queue: Queue,
    pub(super) key: Bytes,
    pub(super) lease: i64,
    /// The revision that created the key, which decides the order.
    pub(super) created: i64,
    claim: Claim,
    /// Whether the key was deleted while this call waited, which has ended the claim.
    is_deleted: bool,
}

impl Waiter {
    /// Enters a queue. A lease that is in it already keeps its position.
    ///
    /// A write whose outcome is unknown is repeated while the client waits, and withdrawn afterwards.
    pub(super) async fn join(
        service: &Service,
        name: &[u8],
        mut lease: i64,
        value: Bytes,
        outlet: &Outlet,
    ) -> Result<Waiter, Unserved> {
        if lease == 0 {
            let grant = Write::LeaseGrant(LeaseGrantRequest { ttl: DEFAULT_TTL, id: 0 });
            let Written::LeaseGrant(granted) = write(service, grant).await? else {
                return Err(Unserved::mismatch());
            };
            lease = granted.id;
        }
        let queue = Queue::new(name);
        let key = queue.key(lease);
        if service.node.view().leader.is_none() {
            service.confirm(service.deadline()).await?;
        }
        // Only the first attempt needs room, because a later one may repeat a write that was applied.
        let _admitted = service.admit(growth_of_put(&key, &value), None, service.deadline()).await?;
        let claim = service.new_claim(&key).await?;
        let mut waiter = Waiter { queue, key, lease, created: 0, claim, is_deleted: false };
        let mut is_in_doubt = false;
        loop {
            let Err(error) = waiter.put(service, value.clone()).await else { return Ok(waiter) };
            let error = Error::from(error);
            if error == Error::TIMEOUT_LEADER_FAILED {
                is_in_doubt = true;
                waiter.claim.epoch += 1;
            }
            if !is_in_doubt {
                return Err(error.into());
            }
            if error == Error::LEASE_NOT_FOUND || timeout(AGAIN, outlet.closed()).await.is_ok() {
                Box::pin(waiter.leave(service)).await;
                return Err(error.into());
            }
        }
    }

    /// Makes one attempt to write the key.
    async fn put(&mut self, service: &Service, value: Bytes) -> Result<(), Unserved> {
        let join = Action::Join(self.lease, value);
        // Another call may raise the epoch in the meantime.
        loop {
            self.claim.epoch = self.claim.epoch.max(service.local(|machine| machine.claim_epoch()).await?);
            if let Some(created) = service.claim(&self.claim, &join).await? {
                self.created = created;
                return Ok(());
            }
        }
    }

    /// Waits until the key is the oldest, and returns a revision at which it was. Returns `None` if the key
    /// was deleted before.
    pub(super) async fn wait(&mut self, service: &Service) -> Result<Option<i64>, Error> {
        // The write has just brought this node up to date.
        let mut is_current = true;
        loop {
            let Some((revision, before)) = patiently(|| self.look(service)).await? else {
                self.is_deleted = true;
                return Ok(None);
            };
            match before {
                None if is_current => return Ok(Some(revision)),
                // A node that lags may not know yet that this waiter's lease has ended, too.
                None => {
                    patiently(|| service.confirm(service.deadline())).await?;
                    is_current = true;
                }
                Some(before) => {
                    is_current = false;
                    let filters = vec![FilterType::Noput as i32];
                    let deletion =
                        |key| WatchCreateRequest { key, filters: filters.clone(), ..Default::default() };
                    Changes::after(service, revision, [before, self.key.clone()].map(deletion))?
                        .next()
                        .await?;
                }
            }
        }
    }

    /// Returns this node's revision and the key before this one, or `None` if this one was deleted.
    async fn look(&self, service: &Service) -> Result<Option<(i64, Option<Bytes>)>, Unserved> {
        let before = RangeRequest {
            sort_order: SortOrder::Descend as i32,
            max_create_revision: self.created - 1,
            keys_only: true,
            serializable: true,
            ..self.queue.first()
        };
        let request = only_if(created_at(&self.key, self.created), Request::RequestRange(before));
        let found = service.read_txn(request, 1, service.deadline()).await?.value;
        let Some(Response::ResponseRange(before)) = found.responses.into_iter().find_map(|it| it.response)
        else {
            return Ok(None);
        };
        Ok(Some((found.header.unwrap_or_default().revision, before.kvs.into_iter().next().map(|kv| kv.key))))
    }

    /// Deletes the key of a call that has failed, once the cluster can. The key stays if the client has
    /// repeated the call in the meantime, because that call may have won.
    pub(super) async fn leave(self, service: &Service) {
        if !self.is_deleted {
            // If this node was removed, the others clean up.
            let _ = patiently(|| service.claim(&self.claim, &Action::Withdraw)).await;
        }
    }
}

pub(super) async fn write(service: &Service, write: Write) -> Result<Written, Unserved> {
    Ok(Box::pin(service.write(write, 1, service.deadline())).await?.value)
}

/// Returns the condition that a key is still the one that this revision has created.
pub(super) fn created_at(key: &Bytes, revision: i64) -> Compare {
    Compare {
        key: key.clone(),
        target: CompareTarget::Create as i32,
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    }
}

pub(super) fn deletion(key: Bytes) -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() })
}

pub(super) fn only_if(condition: Compare, request: Request) -> TxnRequest {
    let success = vec![RequestOp { request: Some(request) }];
    TxnRequest { compare: vec![condition], success, failure: Vec::new() }
}

/// Repeats an attempt until it is served or refused. A missing leader and overload only delay it.
pub(super) async fn patiently<T, F: Future<Output = Result<T, Unserved>>>(
    attempt: impl Fn() -> F,
) -> Result<T, Unserved> {
    loop {
        match attempt().await {
            result @ (Ok(_) | Err(Unserved::Refused(_) | Unserved::Removed)) => return result,
            Err(_) => sleep(10 * AGAIN).await,
        }
    }
}

/// The changes of some keys, from watches of this node.
pub(super) struct Changes<'a>(WatchStream<'a>);

impl<'a> Changes<'a> {
    /// Starts these watches after a revision.
    pub(super) fn after(
        service: &'a Service,
        revision: i64,
        watches: impl IntoIterator<Item = WatchCreateRequest>,
    ) -> Result<Changes<'a>, Error> {
        // An observer may encode the events as JSON.
        let stream = WatchStream::open(service, 3);
        for watch in watches {
            let create =
                RequestUnion::CreateRequest(WatchCreateRequest { start_revision: revision + 1, ..watch });
            let response = stream.request(WatchRequest { request_union: Some(create) })?;
            if let Some(refusal) = response.filter(|response| response.canceled) {
                return Err(Error::new(Code::ResourceExhausted, refusal.cancel_reason));
            }
        }
        Ok(Changes(stream))
    }

    /// Waits for the next changes: a key's new state, or `None` if a key was deleted or changes were
    /// compacted.
    pub(super) async fn next(&self) -> Result<Charged<Vec<Option<KeyValue>>>, Error> {
        loop {
            self.0.woken().await;
            let changes = self.0.next().await?.map(|responses| {
                let is_cancelled = responses.iter().any(|response| response.canceled);
                let events = responses.into_iter().flat_map(|response| response.events);
                // A deleted key has no version.
                let states = events.map(|event: Event| event.kv.filter(|kv| kv.version > 0));
                states.chain(is_cancelled.then_some(None)).collect::<Vec<_>>()
            });
            if !changes.value.is_empty() {
                return Ok(changes);
            }
        }
    }
}
