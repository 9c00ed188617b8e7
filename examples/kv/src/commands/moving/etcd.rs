//! Reads all keys and leases of an etcd.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use raft_etcd::Error;
use raft_etcd::messages::{KeyValue, LeaseLeasesRequest, LeaseLeasesResponse, RangeRequest, RangeResponse};
use raft_kv_client::grpc::Failure;

use super::grpc::Etcd;
use crate::Exit;

/// The number of calls about leases that are in flight.
pub(super) const AT_ONCE: usize = 64;
/// The size of a page to aim at, in bytes.
const PAGE_BYTES: usize = 4 << 20;
/// The maximum number of keys in a page. Small pages are slow, because etcd counts all later keys for each.
const PAGE_KEYS: usize = 4_096;

fn all_keys() -> RangeRequest {
    let all = Bytes::from_static(b"\0");
    RangeRequest { key: all.clone(), range_end: all, ..RangeRequest::default() }
}

/// The state of an etcd at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct State {
    pub(super) revision: i64,
    pub(super) keys: u64,
}

impl Etcd {
    pub(super) async fn state(&self) -> Result<State, Failure> {
        let found: RangeResponse =
            self.call("KV/Range", &RangeRequest { count_only: true, ..all_keys() }).await?;
        Ok(State { revision: found.header.unwrap_or_default().revision, keys: found.count.unsigned_abs() })
    }

    /// Returns the ids of all leases.
    pub(super) async fn leases(&self) -> Result<BTreeSet<i64>, Failure> {
        let found: LeaseLeasesResponse = self.call("Lease/LeaseLeases", &LeaseLeasesRequest {}).await?;
        Ok(found.leases.iter().map(|lease| lease.id).collect())
    }
}

/// The keys at one revision, in order.
pub(super) struct Pages<'a> {
    etcd: &'a Etcd,
    /// The request for the next page, unless the last one has arrived.
    next: Option<RangeRequest>,
    page: std::vec::IntoIter<KeyValue>,
}

impl Pages<'_> {
    pub(super) fn new(etcd: &Etcd, revision: i64) -> Pages<'_> {
        Pages {
            etcd,
            next: Some(RangeRequest { revision, limit: 16, ..all_keys() }),
            page: Vec::new().into_iter(),
        }
    }

    /// Returns the next key.
    pub(super) async fn read(&mut self) -> Result<Option<KeyValue>, Exit> {
        while self.page.len() == 0
            && let Some(request) = self.next.take()
        {
            let found: RangeResponse = match self.etcd.call("KV/Range", &request).await {
                Err(Failure::TooLarge) if request.limit > 1 => {
                    self.next = Some(RangeRequest { limit: (request.limit / 16).max(1), ..request });
                    continue;
                }
                Err(failure) if failure.is(&Error::COMPACTED) => {
                    return Err(Exit::failed(format!(
                        "etcd has compacted revision {} while it was read. Stop the clients that write to it",
                        request.revision
                    )));
                }
                found => found?,
            };
            if let Some(last) = found.kvs.last().filter(|_| found.more) {
                let fitting = PAGE_BYTES * found.kvs.len() / found.encoded_len();
                let limit = fitting.clamp(1, PAGE_KEYS.min(4 * found.kvs.len())) as i64;
                self.next =
                    Some(RangeRequest { key: [&last.key[..], b"\0"].concat().into(), limit, ..request });
            }
            self.page = found.kvs.into_iter();
        }
        Ok(self.page.next())
    }
}
