//! The messages that drivers exchange in addition to those of Raft.

pub(crate) mod comparison;
pub(crate) mod relay;
pub(crate) mod report;
