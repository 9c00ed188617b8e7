//! Explains a batch that has ended in an error or a panic.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use raft_proto::Index;

use crate::fatal::Fatal;

pub(super) const APPLYING: &str = "apply commands";

/// A batch that may be applied in part.
pub(super) struct Failure {
    pub(super) index: Index,
    pub(super) error: Fatal,
    pub(super) is_panic: bool,
}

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

/// Runs the state machine's `check` on a client's command. Returns a panic as the reason for refusing the
/// command, because `check` changes nothing.
pub(super) fn guard_check<T>(check: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(check))
        .unwrap_or_else(|panic| Err(format!("`check` panicked: {}", message_of(&*panic))))
}

/// Describes the payload of a panic.
pub(crate) fn describe_panic(panic: &(dyn Any + Send)) -> String {
    format!("the node panicked: {}", message_of(panic))
}

pub(crate) fn message_of(panic: &(dyn Any + Send)) -> &str {
    let why = panic.downcast_ref::<String>().map(String::as_str);
    why.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("the reason is unknown")
}
