//! Reads and writes of keys with revisions.
//!
//! A small read runs under the state machine's lock. Any other runs on a pinned state, so that writes go on.

use std::sync::atomic::Ordering;

use raft_etcd::messages::{
    EnableRequest, LeaseGrantRequest, RangeRequest, RangeResponse, Request, TxnRequest, TxnResponse, Write,
    Written,
};
use raft_etcd::{Code, check};
use raft_host::WriteOptions;
use raft_kv::command::etcd;
use raft_kv::machine::{Answer, Cost, MAX_READ_WORK, MAX_RESPONSE, Pinned, View};
use tokio::time::Instant;

use super::capacity::growth;
use super::memory::{Charged, QUICK, SMALL};
use super::state::Service;
use crate::server::error::Error;

/// The number of keys or changes that a reader may visit under the lock.
pub(super) const UNDER_LOCK: u64 = 1024;
/// The smallest limit on the size of a request, which is etcd's: Kubernetes relies on it.
const MIN_LIMIT: usize = 3 << 19;
/// The number of leases at which no further one is granted.
const MAX_LEASES: usize = 1_000_000;

type Stored<T> = Result<T, raft_etcd::Error>;

/// A request that changes nothing.
trait Read: Send + Sync + 'static {
    type Response: Send + 'static;
    /// The number of keys that it may visit.
    const MOST: u64;

    fn cost(&self, view: View<'_>, most: u64) -> Stored<Option<Cost>>;
    fn execute(&self, view: View<'_>) -> Stored<Self::Response>;
}

impl Read for RangeRequest {
    type Response = RangeResponse;
    /// The size of the store bounds one range.
    const MOST: u64 = u64::MAX;

    fn cost(&self, view: View<'_>, most: u64) -> Stored<Option<Cost>> {
        view.range_cost(self, most)
    }

    fn execute(&self, view: View<'_>) -> Stored<RangeResponse> {
        view.range(self)
    }
}

impl Read for TxnRequest {
    type Response = TxnResponse;
    const MOST: u64 = MAX_READ_WORK;

    fn cost(&self, view: View<'_>, most: u64) -> Stored<Option<Cost>> {
        view.txn_cost(self, most)
    }

    fn execute(&self, view: View<'_>) -> Stored<TxnResponse> {
        view.txn(self)
    }
}

/// The result of looking at a read under the lock.
enum Begun<T> {
    Done(T),
    Pinned(Pinned, Option<Cost>),
}

/// Returns whether a condition holds for all operations of a transaction, at any depth.
fn all(txn: &TxnRequest, holds: &impl Fn(&Request) -> bool) -> bool {
    txn.success.iter().chain(&txn.failure).flat_map(|it| &it.request).all(|request| match request {
        Request::RequestTxn(nested) => all(nested, holds),
        request => holds(request),
    })
}

/// Returns whether the response to a write can have many keys.
fn may_return_many(write: &Write) -> bool {
    let is_few = |request: &Request| match request {
        Request::RequestRange(it) => it.range_end.is_empty() || it.count_only || (1..=16).contains(&it.limit),
        Request::RequestDeleteRange(it) => it.range_end.is_empty() || !it.prev_kv,
        Request::RequestPut(_) | Request::RequestTxn(_) => true,
    };
    match write {
        Write::DeleteRange(delete) => delete.prev_kv && !delete.range_end.is_empty(),
        Write::Txn(txn) => !all(txn, &is_few),
        _ => false,
    }
}

/// In the following methods, `weight` is the number of bytes of memory that the caller needs for each byte of
/// a response in protobuf.
impl Service {
    /// Returns whether the log needn't contain a transaction.
    pub(in crate::server) fn reads_only(txn: &TxnRequest) -> bool {
        all(txn, &|request| matches!(request, Request::RequestRange(_)))
    }

    /// Returns the maximum size of a request, in bytes.
    pub(in crate::server) fn request_limit(&self) -> usize {
        usize::try_from(self.settings.max_body).unwrap_or(usize::MAX).max(MIN_LIMIT)
    }

    /// Starts to count revisions, unless this was done before. The other methods need that.
    pub(in crate::server) async fn enable(&self, deadline: Instant) -> Result<(), Error> {
        while !self.is_enabled.load(Ordering::Relaxed) {
            if self.local(|machine| machine.view().is_some()).await? {
                self.is_enabled.store(true, Ordering::Relaxed);
            } else {
                Box::pin(self.write(Write::Enable(EnableRequest {}), 1, deadline)).await?;
            }
        }
        Ok(())
    }

    /// Looks at this node's state under the lock.
    pub(in crate::server) fn view<T>(&self, read: impl FnOnce(View<'_>) -> T) -> Result<T, Error> {
        let mut read = Some(read);
        self.store(|machine| machine.view().map(read.take()?)).ok_or(raft_etcd::Error::NO_LEADER.into())
    }

    /// Returns this node's state, for reading it without the lock.
    pub(super) fn pin(&self) -> Result<Pinned, Error> {
        self.store(|machine| machine.pin()).ok_or(raft_etcd::Error::NO_LEADER.into())
    }

    /// Applies a write, and returns its response once this node shows it.
    pub(in crate::server) async fn write(
        &self,
        mut write: Write,
        weight: u64,
        deadline: Instant,
    ) -> Result<Charged<Written>, Error> {
        if matches!(write, Write::LeaseGrant(_)) && self.view(|view| view.leases().len())? >= MAX_LEASES {
            let text = format!("there are too many leases (limit {MAX_LEASES}); let keys share them");
            return Err(raft_etcd::Error::new(Code::ResourceExhausted, text).into());
        }
        if let Write::LeaseGrant(LeaseGrantRequest { id: id @ 0, .. }) = &mut write {
            // The store would choose by the index, so a rebuilt cluster would repeat the ids of the old one.
            *id = fastrand::i64(1..);
        }
        let (is_large, growth) = (may_return_many(&write), growth(&write));
        let command = etcd::encode(write)?;
        if command.len() > self.request_limit() {
            return Err(raft_etcd::Error::REQUEST_TOO_LARGE.into());
        }
        self.await_version(etcd::SINCE, deadline).await?;
        let admitted = self.admit(growth, None, deadline).await?;
        // The size is known only when the write can no longer be refused.
        let most = (MAX_RESPONSE * weight).min(self.settings.max_response_memory);
        let reserved = if is_large { Some(self.reserve(most, deadline).await?) } else { None };
        let options = WriteOptions::new().deadline(deadline);
        let Answer::Etcd(written) = self.commit(command, options).await?.output else {
            return Err(Error::mismatch());
        };
        drop(admitted);
        let written = written?;
        let reserved = match reserved {
            Some(reserved) => reserved,
            // Until it is encoded, the response shares its values with the store.
            None => self.responses.reserve((written.encoded_len() as u64 * weight).min(most), None).await?,
        };
        Ok(reserved.map(|()| written))
    }

    pub(in crate::server) async fn range(
        &self,
        request: RangeRequest,
        weight: u64,
        deadline: Instant,
    ) -> Result<Charged<RangeResponse>, Error> {
        check::range(&request)?;
        if request.serializable {
            self.confirm_stale(deadline).await?;
        } else {
            self.confirm(deadline).await?;
        }
        self.read(request, weight, deadline).await
    }

    /// Executes a transaction that [only reads](Service::reads_only).
    pub(in crate::server) async fn read_txn(
        &self,
        request: TxnRequest,
        weight: u64,
        deadline: Instant,
    ) -> Result<Charged<TxnResponse>, Error> {
        check::txn(&request)?;
        // Conditions alone have no such flag.
        let has_ranges = !all(&request, &|_| false);
        if has_ranges && all(&request, &|it| matches!(it, Request::RequestRange(range) if range.serializable))
        {
            self.confirm_stale(deadline).await?;
        } else {
            self.confirm(deadline).await?;
        }
        self.read(request, weight, deadline).await
    }

    async fn read<R: Read>(
        &self,
        request: R,
        weight: u64,
        deadline: Instant,
    ) -> Result<Charged<R::Response>, Error> {
        let begun = self.local(|machine| {
            let view = machine.view().ok_or(raft_etcd::Error::NO_LEADER)?;
            match request.cost(view, UNDER_LOCK)? {
                Some(cost) if cost.bytes.saturating_mul(weight) <= SMALL => {
                    request.execute(view).map(Begun::Done)
                }
                cost => Ok(Begun::Pinned(machine.pin().ok_or(raft_etcd::Error::NO_LEADER)?, cost)),
            }
        });
        match begun.await?? {
            Begun::Done(response) => Ok(Charged::free(response)),
            Begun::Pinned(pinned, cost) => {
                Box::pin(self.read_pinned(request, pinned, cost, weight, deadline)).await
            }
        }
    }

    async fn read_pinned<R: Read>(
        &self,
        request: R,
        pinned: Pinned,
        cost: Option<Cost>,
        weight: u64,
        deadline: Instant,
    ) -> Result<Charged<R::Response>, Error> {
        let is_quick = cost.as_ref().is_some_and(|cost| cost.bytes <= QUICK);
        let (cost, request, pinned) = match cost {
            Some(_) => (Ok(cost), request, pinned),
            None => {
                self.aside(Some(deadline), move || (request.cost(pinned.view(), R::MOST), request, pinned))
                    .await?
            }
        };
        let cost = cost?.ok_or_else(|| {
            let text = format!("the transaction visits too many keys (limit {}); split it", R::MOST);
            raft_etcd::Error::new(Code::ResourceExhausted, text)
        })?;
        let reserved = self.reserve(cost.bytes.saturating_mul(weight), deadline).await?;
        let execute = move || reserved.map(|()| request.execute(pinned.view())).transpose();
        Ok(if is_quick { execute() } else { self.aside(None, execute).await? }?)
    }
}
