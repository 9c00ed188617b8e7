//! The parts of HTTP that a server, a local cluster and the lab share.

pub(crate) mod chunks;
pub(crate) mod connections;
pub(crate) mod failure;
#[cfg(feature = "tools")]
pub(crate) mod lab;
pub(crate) mod orders;
pub(crate) mod origin;
pub(crate) mod page;
pub(crate) mod text;
pub(crate) mod watch;
