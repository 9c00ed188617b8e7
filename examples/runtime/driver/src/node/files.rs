//! The files of a node: their bootstrap, their writes, their budget and their repair.

pub(crate) mod bootstrap;
pub(crate) mod budget;
pub(crate) mod directory;
pub(crate) mod log_queue;
mod origin;
pub(crate) mod storage;
mod suspected_quota;
pub(crate) mod waiting;
