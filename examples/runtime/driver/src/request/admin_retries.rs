//! Decides which requests of operators are tried again, and what their caller learns in the end.
//!
//! A request can take several attempts and several steps. A refusal describes only the last of them, so it
//! reaches the caller only if the earlier ones have had no effect either.

use std::time::Duration;

use super::admin::AdminError;

/// The pause before the next attempt to find the leader.
pub(crate) const SHORT_PAUSE: Duration = Duration::from_millis(20);
/// The pause while another change is in progress.
pub(crate) const LONG_PAUSE: Duration = Duration::from_millis(100);

/// The end of the text of an [`AdminError::NotDone`] that follows earlier steps.
pub(crate) const PARTIAL: &str = "some groups may have changed already";

/// The attempts and the steps of one request.
#[derive(Clone, Debug, Default)]
pub(crate) struct AdminRetries {
    /// Whether the request may go to another node.
    pub(crate) forwards: bool,
    /// Whether to retry after an error that may pass.
    pub(crate) persists: bool,
    /// Whether a further attempt continues where an earlier one has stopped.
    pub(crate) idempotent: bool,
    /// The error of the last attempt that may have changed the group.
    doubt: Option<AdminError>,
    /// Whether an earlier step may have changed any group.
    has_taken_steps: bool,
}

impl AdminRetries {
    pub(crate) fn new(forwards: bool, persists: bool, idempotent: bool) -> AdminRetries {
        AdminRetries { forwards, persists, idempotent, ..AdminRetries::default() }
    }

    /// Notes a failed attempt. Returns the pause before the next one, if that is safe and may succeed in the
    /// time that is `left`.
    pub(crate) fn pause_after(&mut self, error: &AdminError, left: Duration) -> Option<Duration> {
        if may_have_effect(error) {
            self.doubt = Some(error.clone());
        }
        let pause = match error {
            AdminError::NotLeader if self.forwards => SHORT_PAUSE,
            AdminError::NotDone(_) if self.persists => LONG_PAUSE,
            AdminError::Unknown(_) if self.persists && self.idempotent => LONG_PAUSE,
            _ => return None,
        };
        // A timeout of the last attempt would turn a refusal into an unknown outcome.
        (left >= 2 * pause).then_some(pause)
    }

    /// Notes a step that precedes the last one, in a request that covers several groups.
    pub(crate) fn on_step(&mut self) {
        self.has_taken_steps = true;
    }

    /// Returns the caller's error, given that of the last attempt.
    pub(crate) fn give_up(&self, last: AdminError) -> AdminError {
        if may_have_effect(&last) {
            return last;
        }
        match (self.doubt.clone(), last) {
            (Some(AdminError::StillLearner { id, changed, responds, .. }), AdminError::Refused(why)) => {
                AdminError::StillLearner { id, changed, responds, why }
            }
            (Some(doubt), _) => doubt,
            (None, last) if self.has_taken_steps => AdminError::NotDone(format!("{last}; {PARTIAL}")),
            (None, last) => last,
        }
    }
}

fn may_have_effect(error: &AdminError) -> bool {
    matches!(error, AdminError::Unknown(_) | AdminError::StillLearner { .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOST: AdminError = AdminError::Unknown("lost");
    const TIME: Duration = Duration::from_secs(1);

    fn refusals() -> [AdminError; 4] {
        let why = || "no".to_owned();
        [
            AdminError::NotLeader,
            AdminError::Refused(why()),
            AdminError::Unreachable(why()),
            AdminError::NotDone(why()),
        ]
    }

    #[test]
    fn a_refusal_hides_neither_an_unknown_outcome_nor_an_earlier_step() {
        for refusal in refusals() {
            let mut retries = AdminRetries::default();
            assert_eq!(retries.give_up(refusal.clone()), refusal);
            retries.on_step();
            assert!(
                matches!(retries.give_up(refusal.clone()), AdminError::NotDone(why) if why.ends_with(PARTIAL))
            );
            retries.pause_after(&LOST, TIME);
            retries.pause_after(&refusal, TIME);
            assert_eq!(retries.give_up(refusal), LOST);
        }
    }

    #[test]
    fn only_an_idempotent_request_is_repeated_after_an_unknown_outcome() {
        let pauses = [false, true]
            .map(|idempotent| AdminRetries::new(true, true, idempotent).pause_after(&LOST, TIME));
        assert_eq!(pauses, [None, Some(LONG_PAUSE)]);
    }
}
