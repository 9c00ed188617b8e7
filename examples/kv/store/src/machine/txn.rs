//! Writes of etcd's protocol.

use raft_etcd::messages::{
    CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest, LeaseGrantResponse,
    LeaseRevokeRequest, LeaseRevokeResponse, PutRequest, PutResponse, Request, Response, ResponseHeader,
    TxnRequest, TxnResponse, Write, Written,
};
use raft_etcd::{Code, Error, Keys};
use raft_proto::Index;

use super::Machine;
use super::plan::Plan;
use super::revisions::Lease;
use super::store::{OVERHEAD, size};
use super::view::View;
use super::work::{MAX_WRITE_WORK, Work};
use crate::command::etcd::Rules;
use crate::command::{MAX_KEY, MAX_VALUE};

/// The shortest lease, in seconds. It must outlast an election.
const MIN_TTL: i64 = 2;
/// The limit on the keys and values in the response to a write of etcd's protocol, in bytes. Each key counts
/// 200 bytes more than it has. All nodes build the response, so all of them must agree on this number.
pub const MAX_RESPONSE: u64 = 32 << 20;
/// The number of changes that a physical compaction frees at once. Later commands free the rest.
const FREED_PHYSICALLY: u64 = 8192;
/// The longest lease, in seconds, as in etcd.
const MAX_TTL: i64 = 9_000_000_000;

/// Returns the size of the keys and values in a response, as it counts towards [`MAX_RESPONSE`].
fn response_size(response: &Response) -> u64 {
    let kvs = match response {
        Response::ResponseRange(range) => &range.kvs[..],
        Response::ResponsePut(put) => put.prev_kv.as_slice(),
        Response::ResponseDeleteRange(delete) => &delete.prev_kvs[..],
        // The plan has the operations of nested transactions instead.
        Response::ResponseTxn(_) => &[],
    };
    let bytes: usize = kvs.iter().map(|kv| kv.key.len() + kv.value.len() + OVERHEAD).sum();
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

/// Returns the error for a transaction that has exceeded [`MAX_WRITE_WORK`].
fn too_much(work: &Work) -> Error {
    let text = format!(
        "{}: it may visit {} keys or more (limit {MAX_WRITE_WORK}), so nothing was changed; compare and read \
         fewer keys in the transaction",
        Error::REQUEST_TOO_LARGE,
        work.done()
    );
    Error::new(Code::InvalidArgument, text)
}

impl Machine {
    /// Applies a write of etcd's protocol. An error means that nothing changed, unless its code is
    /// [`Code::Unknown`].
    pub(super) fn apply_etcd(&mut self, index: Index, write: Write, rules: Rules) -> Result<Written, Error> {
        self.revisions.shows_identity |= !self.revisions.started() && rules == Rules::Bounded;
        self.revisions.start(index, &self.store);
        Ok(match write {
            Write::Enable(_) => Written::Enable(self.header()),
            Write::Put(request) => {
                // In a transaction, etcd looks for the key first.
                self.check_lease(&request)?;
                self.check_put(&request)?;
                Written::Put(self.put_etcd(index, &request))
            }
            Write::DeleteRange(request) => {
                let keys = Keys::new(&request.key, &request.range_end);
                self.check_answer(request.prev_kv.then_some((keys, usize::MAX)))?;
                Written::DeleteRange(self.delete_range(index, &request))
            }
            Write::Txn(request) => Written::Txn(self.txn(index, &request, rules)?),
            Write::LeaseGrant(request) => Written::LeaseGrant(self.grant(index, request)?),
            Write::LeaseRevoke(LeaseRevokeRequest { id }) => {
                self.revoke(index, id).ok_or(Error::LEASE_NOT_FOUND)?;
                Written::LeaseRevoke(LeaseRevokeResponse { header: Some(self.header()) })
            }
            Write::Compact(request) => {
                self.revisions.compact(request.revision)?;
                if request.physical {
                    self.revisions.history.free(FREED_PHYSICALLY);
                }
                Written::Compact(CompactionResponse { header: Some(self.header()) })
            }
        })
    }

    fn current(&self) -> View<'_> {
        View::new(&self.store, &self.revisions)
    }

    fn header(&self) -> ResponseHeader {
        self.current().header()
    }

    fn txn(&mut self, index: Index, txn: &TxnRequest, rules: Rules) -> Result<TxnResponse, Error> {
        let mut work = if rules == Rules::Bounded { Work::within(MAX_WRITE_WORK) } else { Work::unlimited() };
        let plan = Plan::within(txn, &self.current(), &mut work).ok_or_else(|| too_much(&work))?;
        // These checks come first, so that a transaction is executed as a whole or not at all.
        // As in etcd, those of puts precede those of reads.
        let puts = plan.requests.iter().map(|request| match request {
            Request::RequestPut(request) => self.check_put(request),
            _ => Ok(()),
        });
        let reads = plan.requests.iter().map(|request| match request {
            Request::RequestRange(request) => self.current().check(request.revision),
            _ => Ok(()),
        });
        puts.chain(reads).collect::<Result<(), Error>>()?;
        match rules {
            Rules::Estimated => self.check_estimate(&plan)?,
            Rules::Measured => {}
            Rules::Bounded => {
                self.current().add_write_work(&plan, &mut work).ok_or_else(|| too_much(&work))?
            }
        }
        // Operations see the changes of earlier ones, so the size is known only by executing them. A response
        // shares the values with the store until it is encoded.
        let revision = self.revisions.current;
        let (mut responses, mut total) = (Vec::with_capacity(plan.requests.len()), 0_u64);
        let mut requests = plan.requests.iter();
        while total <= MAX_RESPONSE
            && let Some(request) = requests.next()
        {
            if let Some(response) = self.execute_etcd(index, request)? {
                total = total.saturating_add(response_size(&response));
                responses.push(response);
            }
        }
        if total <= MAX_RESPONSE {
            return Ok(plan.response(txn, responses, self.header()));
        }
        let size = format!("has at least {total} bytes (limit {MAX_RESPONSE})");
        if rules != Rules::Estimated {
            self.undo(revision);
            let text = format!(
                "{}: its response {size}, so nothing was changed; read fewer keys in the transaction",
                Error::REQUEST_TOO_LARGE
            );
            return Err(Error::new(Code::InvalidArgument, text));
        }
        // A stored entry with estimated rules has taken effect on other nodes, so it must here too.
        for request in requests.filter(|request| !matches!(request, Request::RequestRange(_))) {
            self.execute_etcd(index, request)?;
        }
        let text = format!("the transaction was applied, but its response is left out, because it {size}");
        Err(Error::new(Code::Unknown, text))
    }

    /// Executes an operation of a plan that was checked.
    fn execute_etcd(&mut self, index: Index, request: &Request) -> Result<Option<Response>, Error> {
        Ok(match request {
            Request::RequestPut(request) => Some(Response::ResponsePut(self.put_etcd(index, request))),
            Request::RequestRange(request) => Some(Response::ResponseRange(self.current().range(request)?)),
            Request::RequestDeleteRange(request) => {
                Some(Response::ResponseDeleteRange(self.delete_range(index, request)))
            }
            // The plan has the operations of nested transactions instead.
            Request::RequestTxn(_) => None,
        })
    }

    /// Checks the estimated response to a transaction that isn't measured. This decides the effect of entries
    /// in existing logs, so it must never change.
    fn check_estimate(&self, plan: &Plan<'_>) -> Result<(), Error> {
        self.check_answer(plan.requests.iter().filter_map(|request| match request {
            Request::RequestRange(range) if !range.count_only => {
                let limit = usize::try_from(range.limit).ok().filter(|limit| *limit > 0);
                Some((Keys::new(&range.key, &range.range_end), limit.unwrap_or(usize::MAX)))
            }
            Request::RequestDeleteRange(delete) if delete.prev_kv => {
                Some((Keys::new(&delete.key, &delete.range_end), usize::MAX))
            }
            _ => None,
        }))
    }

    /// Checks that an answer with these keys, up to a number of each selection, isn't too long.
    fn check_answer<'a>(&self, keys: impl IntoIterator<Item = (Keys<'a>, usize)>) -> Result<(), Error> {
        let mut left = MAX_RESPONSE;
        for (keys, limit) in keys {
            for (key, record) in self.store.select(keys).take(limit) {
                left = left.checked_sub(size(key.len(), Some(record))).ok_or(Error::REQUEST_TOO_LARGE)?;
            }
        }
        Ok(())
    }

    fn check_put(&self, request: &PutRequest) -> Result<(), Error> {
        if self.revisions.is_full(&self.store) {
            return Err(Error::NO_SPACE);
        }
        if request.key.len() > MAX_KEY || request.value.len() > MAX_VALUE {
            return Err(Error::REQUEST_TOO_LARGE);
        }
        if (request.ignore_value || request.ignore_lease) && self.store.get(&request.key).is_none() {
            return Err(Error::KEY_NOT_FOUND);
        }
        self.check_lease(request)
    }

    fn check_lease(&self, request: &PutRequest) -> Result<(), Error> {
        let exists = request.lease == 0 || self.revisions.leases.contains_key(&request.lease);
        if exists || request.ignore_lease { Ok(()) } else { Err(Error::LEASE_NOT_FOUND) }
    }

    fn put_etcd(&mut self, index: Index, request: &PutRequest) -> PutResponse {
        let needed = request.prev_kv || request.ignore_value || request.ignore_lease;
        let before = if needed { self.store.get(&request.key) } else { None };
        let before = before.map(|(key, record)| record.message(key));
        let (mut value, mut lease) = (&request.value, request.lease);
        if let Some(before) = &before {
            if request.ignore_value {
                value = &before.value;
            }
            if request.ignore_lease {
                lease = before.lease;
            }
        }
        self.put(index, &request.key, value, lease);
        PutResponse { header: Some(self.header()), prev_kv: before.filter(|_| request.prev_kv) }
    }

    fn delete_range(&mut self, index: Index, request: &DeleteRangeRequest) -> DeleteRangeResponse {
        let mut response = DeleteRangeResponse::default();
        self.store.drain(Keys::new(&request.key, &request.range_end), |key, record| {
            response.deleted += 1;
            if request.prev_kv {
                response.prev_kvs.push(record.message(&key));
            }
            self.revisions.record_delete(index, key, record);
        });
        DeleteRangeResponse { header: Some(self.header()), ..response }
    }

    fn grant(&mut self, index: Index, request: LeaseGrantRequest) -> Result<LeaseGrantResponse, Error> {
        if self.revisions.is_full(&self.store) {
            return Err(Error::NO_SPACE);
        }
        if request.ttl > MAX_TTL {
            return Err(Error::LEASE_TTL_TOO_LARGE);
        }
        let leases = &mut self.revisions.leases;
        let id = match request.id {
            // A free id that all nodes choose alike. It is far from those that clients choose.
            0 => {
                let mixed = index.get().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 2;
                (i64::try_from(mixed).unwrap_or(1)..).find(|id| !leases.contains_key(id)).unwrap_or(1)
            }
            id if leases.contains_key(&id) => return Err(Error::LEASE_EXISTS),
            id => id,
        };
        let ttl = request.ttl.max(MIN_TTL);
        leases.insert(id, Lease { ttl, granted: index, ..Lease::default() });
        self.revisions.deadlines.renew(id, index);
        Ok(LeaseGrantResponse { header: Some(self.header()), id, ttl, error: String::new() })
    }
}
