//! The parts of HTTP that a server, a local cluster and the lab share.

pub(crate) mod chunks;
pub(crate) mod failure;
pub(crate) mod handler;
#[cfg(feature = "tools")]
pub(crate) mod lab;
pub(crate) mod orders;
pub(crate) mod origin;
pub(crate) mod page;
pub(crate) mod routes;
pub(crate) mod text;
pub(crate) mod watch;

pub(crate) use raft_kv_connections as connections;
