//! The requests of callers, and their outcomes.

#[cfg(not(feature = "tokio"))]
pub(crate) mod channel;
pub(crate) mod retries;
pub(crate) mod write;
