//! Calls a user's code, and turns its errors and panics into evidence.

use std::cell::RefCell;
use std::error::Error;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use raft_core::{AckError, StartError, StepError, StorageError};

use super::duty::{Cause, Duty, Neglect, Verdict};

thread_local! {
    /// While this thread runs a user's code, the place for the text of a panic.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Calls a loop.
pub(super) fn guarded<T>(call: impl FnOnce() -> Result<T, Box<dyn Error>>) -> Verdict<T> {
    caught(|| call().map_err(|error| evidence(&*error)))
}

/// Runs a check that calls a loop. Calls may be nested.
pub(super) fn caught<T>(check: impl FnOnce() -> Verdict<T>) -> Verdict<T> {
    install_hook();
    let outer = PANIC.replace(Some(String::new()));
    let result = panic::catch_unwind(AssertUnwindSafe(check));
    let panic = PANIC.replace(outer).unwrap_or_default();
    result.unwrap_or_else(|_| {
        Err(Neglect { duty: None, what: format!("fails: {}", panic.replace('\n', " ")), cause: Cause::Loop })
    })
}

/// Drops a loop as a panic does. Databases then skip their clean shutdown, which costs as much as their
/// start.
pub(super) fn discard<L>(program: L) {
    if cfg!(panic = "unwind") {
        let _ = panic::catch_unwind(AssertUnwindSafe(move || {
            let _program = program;
            panic::resume_unwind(Box::new(()))
        }));
    }
}

/// Hides this thread's panics from the installed hook, because that of libFuzzer aborts the process.
fn install_hook() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let noted =
                PANIC.try_with(|place| place.borrow_mut().as_mut().map(|text| *text = info.to_string()));
            if noted != Ok(Some(())) {
                previous(info);
            }
        }));
    });
}

fn evidence(error: &(dyn Error + 'static)) -> Neglect {
    let (duty, cause) = recognise(error).unwrap_or((None, Cause::Loop));
    Neglect { duty, what: format!("fails: {error}"), cause }
}

/// Finds an error of the core among an error and its sources.
fn recognise(error: &(dyn Error + 'static)) -> Option<(Option<Duty>, Cause)> {
    if let Some(error) = error.downcast_ref::<StartError>() {
        return Some(match error {
            StartError::TermBelowLog { .. } => (Some(Duty::StoreHardState), Cause::LostData),
            StartError::CommitOutsideLog { .. } => (None, Cause::LostData),
            StartError::AppliedOutsideLog { applied, last, .. } if applied > last => {
                (None, Cause::StateAhead)
            }
            StartError::AppliedOutsideLog { applied, .. } => {
                (applied.is_zero().then_some(Duty::RestoreAtStart), Cause::StateBehind)
            }
            StartError::OutdatedConfState { .. } | StartError::SnapshotWithoutMembers { .. } => {
                (Some(Duty::StoreMembers), Cause::Core)
            }
            StartError::Storage(StorageError::Other(_)) => (None, Cause::Loop),
            StartError::Storage(_) => (Some(Duty::StorageContract), Cause::Core),
            _ => (None, Cause::Core),
        });
    }
    let duty = match (error.downcast_ref::<AckError>(), error.downcast_ref::<StepError>()) {
        (Some(AckError::ConfChangeNotApplied { .. }), _) => Duty::ApplyConfChange,
        (Some(AckError::VoteNotStored { .. }), _) => Duty::StoreHardState,
        (Some(AckError::NotStored { .. }), _) => Duty::StoreEntries,
        (Some(_), _) => Duty::Advance,
        (_, Some(error)) if !error.is_fatal() => Duty::StopOnFatalError,
        // The source of an `io::Error` skips the error that it wraps.
        _ => match error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref) {
            Some(inner) => return recognise(inner),
            None => return recognise(error.source()?),
        },
    };
    Some((Some(duty), Cause::Core))
}
