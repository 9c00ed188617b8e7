//! Explains a batch that has ended in an error or a panic.

use std::any::Any;

use raft_proto::Index;

use super::shared::Failure;
use crate::fatal::Fatal;

pub(super) const APPLYING: &str = "apply commands";

impl Failure {
    /// Describes an error in one of the entries from `first` to `last`.
    pub(super) fn of_error(mut error: Fatal, (first, last): (Index, Index)) -> Failure {
        if let Fatal::Machine { reason, .. } | Fatal::Damaged { reason } = &mut error {
            *reason += &match first == last {
                true => format!(" (entry {first})"),
                false => format!(" (entries {first} to {last})"),
            };
        }
        Failure { index: first, error, is_panic: false }
    }

    pub(super) fn of_panic(panic: &(dyn Any + Send), entries: (Index, Index)) -> Failure {
        let error = Fatal::machine(APPLYING)(describe_panic(panic));
        Failure { is_panic: true, ..Failure::of_error(error, entries) }
    }
}

/// Describes the payload of a panic.
pub(crate) fn describe_panic(panic: &(dyn Any + Send)) -> String {
    let why = panic.downcast_ref::<String>().map(String::as_str);
    let why = why.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("the reason is unknown");
    format!("the node panicked: {why}")
}
