//! `raft-kv import` and `raft-kv export`: the way from a running etcd, and the way back.
//!
//! * [`grpc`]: the connection to etcd
//! * [`etcd`]: reads all of its keys and leases
//! * [`compare`]: checks a copy

mod compare;
mod etcd;
pub(crate) mod export;
mod grpc;
pub(crate) mod import;
