//! The calls that many tests make. Unless they return a `Result`, they survive elections and must succeed.

use bytes::Bytes;
use raft_etcd::messages::{
    CompactionRequest, CompactionResponse, Compare, CompareTarget, DefragmentRequest, DefragmentResponse,
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, LeaseGrantRequest, LeaseGrantResponse,
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseLeasesResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    Request, RequestOp, RequestUnion, ResponseHeader, StatusRequest, StatusResponse, TargetUnion, TxnRequest,
    TxnResponse, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};

use super::client::{Client, Reply, Stream, retry};
use crate::grpc::{Code, Status};

pub(super) type Watch = Stream<WatchRequest, WatchResponse>;
pub(super) type KeepAlive = Stream<LeaseKeepAliveRequest, LeaseKeepAliveResponse>;

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// Returns the end of the range of all keys with this ASCII prefix.
fn end_of(prefix: &str) -> Bytes {
    [prefix.as_bytes(), &[0xff]].concat().into()
}

pub(super) fn put_request(key: &str, value: &str) -> PutRequest {
    PutRequest { key: bytes(key), value: bytes(value), ..PutRequest::default() }
}

/// Returns a linearizable read of the keys with this prefix.
pub(super) fn range(prefix: &str) -> RangeRequest {
    RangeRequest { key: bytes(prefix), range_end: end_of(prefix), ..RangeRequest::default() }
}

/// Returns a serializable read of the keys with this prefix.
pub(super) fn local_range(prefix: &str) -> RangeRequest {
    RangeRequest { serializable: true, ..range(prefix) }
}

/// Returns a transaction without conditions.
pub(crate) fn txn(requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    let success = requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
    TxnRequest { success, ..TxnRequest::default() }
}

/// Returns a watch of the keys with this prefix.
pub(super) fn watch_from(prefix: &str, start_revision: i64) -> WatchCreateRequest {
    let (key, range_end) = (bytes(prefix), end_of(prefix));
    WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() }
}

pub(super) fn revision(header: Option<ResponseHeader>) -> i64 {
    header.expect("the response has a header").revision
}

/// Returns the revision of each event.
pub(super) fn revisions(response: &WatchResponse) -> Vec<i64> {
    response.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision).collect()
}

impl Client {
    /// Makes one attempt to set a key.
    pub(super) fn try_put(&self, key: &str, value: &str) -> Result<ResponseHeader, Status> {
        self.attempt("KV/Put", put_request(key, value)).map(|put: PutResponse| put.header.unwrap())
    }

    /// Creates keys in one revision, which it returns. A retry changes nothing, so each key has one event.
    pub(super) fn create_all(&self, keys: &[&str], value: &str) -> i64 {
        let is_absent = Compare {
            key: bytes(keys[0]),
            target: CompareTarget::Version as i32,
            target_union: Some(TargetUnion::Version(0)),
            ..Compare::default()
        };
        let puts = txn(keys.iter().map(|key| Request::RequestPut(put_request(key, value))));
        let created: TxnResponse =
            self.call("KV/Txn", &TxnRequest { compare: vec![is_absent], ..puts }).unwrap();
        if created.succeeded { revision(created.header) } else { self.get(keys[0]).unwrap().create_revision }
    }

    pub(super) fn create(&self, key: &str) -> i64 {
        self.create_all(&[key], "v")
    }

    /// Deletes a key. Returns the revision, unless another client writes at the same time.
    pub(super) fn delete(&self, key: &str) -> i64 {
        let request = DeleteRangeRequest { key: bytes(key), ..DeleteRangeRequest::default() };
        revision(self.call::<_, DeleteRangeResponse>("KV/DeleteRange", &request).unwrap().header)
    }

    pub(super) fn read(&self, request: &RangeRequest) -> RangeResponse {
        self.call("KV/Range", request).unwrap()
    }

    pub(super) fn get(&self, key: &str) -> Option<KeyValue> {
        self.read(&RangeRequest { key: bytes(key), ..RangeRequest::default() }).kvs.pop()
    }

    pub(super) fn compact(&self, revision: i64) {
        let request = CompactionRequest { revision, physical: true };
        if let Err(error) = self.call::<_, CompactionResponse>("KV/Compact", &request) {
            assert!(error.message().contains("has been compacted"), "only a retry may fail: {error}");
        }
    }

    pub(super) fn defragment(&self) -> Result<DefragmentResponse, Status> {
        self.attempt("Maintenance/Defragment", DefragmentRequest {})
    }

    pub(super) fn status(&self) -> Result<StatusResponse, Status> {
        self.attempt("Maintenance/Status", StatusRequest {})
    }

    pub(super) fn grant(&self, id: i64, ttl: i64) {
        if let Err(error) =
            self.call::<_, LeaseGrantResponse>("Lease/LeaseGrant", &LeaseGrantRequest { id, ttl })
        {
            assert_eq!(error.code(), Code::FailedPrecondition, "only a retry may fail: {error}");
        }
    }

    /// Sets a key that ends with a lease. Fails if the lease has ended.
    pub(super) fn attach(&self, key: &str, lease: i64) -> Result<PutResponse, Status> {
        self.call("KV/Put", &PutRequest { lease, ..put_request(key, "v") })
    }

    /// Returns the seconds that a lease has left, or -1 if it doesn't exist.
    pub(super) fn time_to_live(&self, id: i64) -> i64 {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        self.call::<_, LeaseTimeToLiveResponse>("Lease/LeaseTimeToLive", &request).unwrap().ttl
    }

    pub(super) fn leases(&self) -> Vec<i64> {
        let listed: LeaseLeasesResponse = self.call("Lease/LeaseLeases", &LeaseLeasesRequest {}).unwrap();
        listed.leases.iter().map(|lease| lease.id).collect()
    }

    /// Opens a stream of renewals, and sends the first one.
    pub(super) fn try_keep_alive(&self, id: i64) -> Result<KeepAlive, Status> {
        self.stream("Lease/LeaseKeepAlive", LeaseKeepAliveRequest { id })
    }

    /// Renews a lease. Returns the open stream and the response.
    pub(super) fn keep_alive(&self, id: i64) -> (KeepAlive, LeaseKeepAliveResponse) {
        retry("a lease is renewed", || self.try_keep_alive(id).and_then(with_first)).unwrap()
    }

    /// Makes one attempt to open a stream with a watch. Returns it and its first response.
    pub(super) fn try_watch(&self, create: WatchCreateRequest) -> Result<(Watch, WatchResponse), Status> {
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        self.stream("Watch/Watch", request).and_then(with_first)
    }

    /// Opens a stream, and waits until its watch is created.
    pub(super) fn watch(&self, create: &WatchCreateRequest) -> Watch {
        let (watch, first) = retry("a watch is created", || self.try_watch(create.clone())).unwrap();
        assert!(first.created && !first.canceled, "{first:?}");
        watch
    }
}

/// Waits for the first response of a stream.
pub(super) fn with_first<Q: prost::Message, A: Reply>(
    mut stream: Stream<Q, A>,
) -> Result<(Stream<Q, A>, A), Status> {
    stream.next().map(|first| (stream, first))
}

impl Watch {
    pub(super) fn request_progress(&self) {
        self.send(WatchRequest {
            request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})),
        });
    }

    /// Returns the revisions of all events up to this one. Checks that progress reports neither go back nor
    /// overtake an event. `start` is the first revision that the watch may still report.
    pub(super) fn revisions_up_to(&mut self, start: i64, last: i64) -> Vec<i64> {
        let (mut seen, mut position) = (Vec::new(), start - 1);
        while seen.last().is_none_or(|seen| *seen < last) {
            let response = self.next().unwrap();
            assert!(!response.canceled, "{response:?}");
            let events = revisions(&response);
            if let Some(first) = events.first() {
                assert!(*first > position, "an event of revision {first} follows revision {position}");
            }
            let reached = events.last().copied().unwrap_or_else(|| revision(response.header));
            assert!(reached >= position, "the watch goes back from revision {position} to {reached}");
            position = reached;
            seen.extend(events);
        }
        seen
    }
}
