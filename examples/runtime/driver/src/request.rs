//! The requests of callers, and the rules by which they wait, are tried again or end.

pub(crate) mod admin;
pub(crate) mod admin_retries;
#[expect(missing_docs, reason = "only `internal` exports them")]
pub(crate) mod attempt;
pub(crate) mod class;
pub(crate) mod condition;
pub(crate) mod read;
pub(crate) mod read_attempts;
pub(crate) mod write_attempts;
pub(crate) mod write_policy;
