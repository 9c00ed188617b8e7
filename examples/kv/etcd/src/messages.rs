//! The messages of etcd's gRPC services, as [`prost`] encodes them.
//!
//! Keys and values are any bytes. Revisions and versions start with 1, so 0 means that a field is absent.
//!
//! Several requests select keys with two fields, `key` and `range_end`. If `range_end` is empty, they select
//! only `key`. If it is a single zero byte, they select `key` and all keys after it. Otherwise, they select
//! the keys from `key` up to `range_end`, without the latter.
//!
//! [`WriteRequest`], [`WriteOutcome`] and their parts aren't etcd's: they are the writes as raft-kv
//! replicates them. All types are generated from `proto/etcd.proto`.

#[rustfmt::skip]
mod generated;
mod log;

pub use generated::*;

impl RangeResponse {
    /// Returns the first key of the next page, if the limit has left out keys. The keys must ascend.
    pub fn next_key(&self) -> Option<bytes::Bytes> {
        self.kvs.last().filter(|_| self.more).map(|last| [&last.key[..], b"\0"].concat().into())
    }
}
