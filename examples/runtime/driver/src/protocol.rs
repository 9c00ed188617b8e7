//! The messages that drivers exchange in addition to those of Raft.

pub(crate) mod call;
pub(crate) mod comparison;
#[expect(missing_docs, reason = "only `internal` exports them")]
pub(crate) mod packet;
pub(crate) mod relay;
pub(crate) mod report;
pub(crate) mod sleep;
