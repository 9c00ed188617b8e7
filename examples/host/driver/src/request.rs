//! The requests of callers, and their outcomes.

pub(crate) mod admin;
#[doc(hidden)]
pub(crate) mod attempt;
#[cfg(not(feature = "tokio"))]
pub(crate) mod channel;
pub(crate) mod read;
pub(crate) mod retries;
pub(crate) mod write;
