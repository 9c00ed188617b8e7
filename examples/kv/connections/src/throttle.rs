//! Limits the rate of a warning that clients can cause.

use std::time::{Duration, Instant};

/// The shortest time between two warnings of a kind.
const INTERVAL: Duration = Duration::from_secs(10);

/// Counts the events of one kind, and decides which of them are logged.
#[derive(Default)]
pub(super) struct Throttle {
    logged: Option<Instant>,
    events: u64,
}

impl Throttle {
    /// Counts an event. If it must be logged, returns the number of events since the previous warning.
    pub(super) fn count(&mut self, now: Instant) -> Option<u64> {
        self.events += 1;
        if self.logged.is_some_and(|logged| now < logged + INTERVAL) {
            return None;
        }
        self.logged = Some(now);
        Some(std::mem::take(&mut self.events))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_event_is_logged_and_later_ones_are_summed_up() {
        let (mut throttle, start) = (Throttle::default(), Instant::now());
        let logged = [0, 1, 9, 10, 11].map(|seconds| throttle.count(start + Duration::from_secs(seconds)));
        assert_eq!(logged, [Some(1), None, None, Some(3), None]);
    }
}
