//! Turns a user's timeout into a deadline.

use std::time::Duration;

use tokio::time::Instant;

/// The time that stands for no limit. Every platform can add it to an instant.
const FOREVER: Duration = Duration::from_secs(30 * 365 * 86_400);

/// Returns the end of a timeout that begins at `start`, also of `Duration::MAX`.
pub(crate) fn after(start: Instant, timeout: Duration) -> Instant {
    start + timeout.min(FOREVER)
}
