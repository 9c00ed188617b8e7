//! The messages of etcd's gRPC services, as [`prost`] encodes them.
//!
//! Keys and values are any bytes. Revisions and versions start with 1, so 0 means that a field is absent.
//!
//! Several requests select keys with two fields, `key` and `range_end`. If `range_end` is empty, they select
//! only `key`. If it is a single zero byte, they select `key` and all keys after it. Otherwise, they select
//! the keys from `key` up to `range_end`, without the latter.

mod auth;
mod cluster;
mod kv;
mod lease;
mod log;
mod watch;

pub use auth::*;
pub use cluster::*;
pub use kv::*;
pub use lease::*;
pub use log::*;
pub use watch::*;

/// The start of every response.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct ResponseHeader {
    /// The cluster that answers.
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    /// The member that answers.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// The store's revision after the request.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// The term of the member that answers.
    #[prost(uint64, tag = "4")]
    pub raft_term: u64,
}
