//! Calls a user's code, and turns its errors and panics into evidence.

use std::cell::RefCell;
use std::error::Error;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use super::duty::{Duty, Neglect, Verdict};

/// The errors of the core that point to a duty, by a part of their `Debug` and of their `Display` text.
/// Their types don't help, because loops unwrap errors or turn them into strings.
const CORE_ERRORS: &[([&str; 2], Duty)] = &[
    (["ConfChangeNotApplied", "call apply_conf_change"], Duty::ApplyConfChange),
    (["VoteNotStored", "its vote or catching_up"], Duty::StoreHardState),
    (["SnapshotWithoutMembers", "store the ConfState with each snapshot"], Duty::StoreMembers),
    (["NotStored", "the storage lacks the entry"], Duty::StoreEntries),
    (["ReadySkipped", "advance every Ready"], Duty::Advance),
    (["TermBelowLog", "the hard state wasn't stored"], Duty::StoreHardState),
    (["OutdatedConfState", "the stored membership"], Duty::StoreMembers),
    (["applied: Index(0)", "the applied index 0 is outside"], Duty::RestoreAtStart),
    (["UnknownPeer", "isn't a member of the cluster"], Duty::StopOnFatalError),
];

thread_local! {
    /// While this thread runs a user's code, the place for the text of a panic.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Calls a loop.
pub(super) fn guarded<T>(call: impl FnOnce() -> Result<T, Box<dyn Error>>) -> Verdict<T> {
    begin();
    let result = panic::catch_unwind(AssertUnwindSafe(call));
    let panic = PANIC.take().unwrap_or_default();
    match result {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(error)) => Err(evidence(format!("fails: {error}"), &format!("{error:?}"))),
        Err(_) => Err(evidence(format!("fails: {}", panic.replace('\n', " ")), "")),
    }
}

/// Hides this thread's panics from the installed hook, because that of libFuzzer aborts the process.
fn begin() {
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
    PANIC.set(Some(String::new()));
}

/// Returns whether a start has failed in the loop's own code, rather than in the core or in a check.
pub(super) fn is_own_error(neglect: &Neglect) -> bool {
    let Neglect { duty, what } = neglect;
    duty.is_none()
        && what.starts_with("fails: ")
        && !what.contains("OutsideLog")
        && !what.contains("the stored log")
}

/// Returns whether the core has refused a log that ends before its commit index, or a lost hard state.
pub(super) fn lacks_stored_data(neglect: &Neglect) -> bool {
    neglect.duty == Some(Duty::StoreHardState)
        || ["CommitOutsideLog", "the stored log ends at index"].iter().any(|part| neglect.what.contains(part))
}

fn evidence(what: String, debug: &str) -> Neglect {
    let is_mentioned = |part: &&str| what.contains(part) || debug.contains(part);
    let duty = CORE_ERRORS.iter().find(|(parts, _)| parts.iter().any(is_mentioned)).map(|(_, duty)| *duty);
    Neglect { duty, what }
}
