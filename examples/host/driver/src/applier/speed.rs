//! Measures how long a state machine takes.

use std::time::Duration;

/// The bounds of the time for the commands of one batch.
const MIN_BATCH: Duration = Duration::from_millis(50);
const MAX_BATCH: Duration = Duration::from_millis(500);
/// The work that the average covers.
const AVERAGED: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Speed {
    /// The average time for checking and applying a command.
    pub(super) cost: Duration,
    /// The rest of the last batch's time, such as the wait for readers and a database's commit.
    overhead: Duration,
}

impl Speed {
    /// Returns the time for the commands of the next batch.
    pub(super) fn limit(&self) -> Duration {
        self.overhead.saturating_mul(10).clamp(MIN_BATCH, MAX_BATCH)
    }

    /// Notes a batch whose commands have `spent` this part of its `total` time.
    pub(super) fn on_batch(&mut self, commands: usize, spent: Duration, total: Duration) {
        if commands == 0 {
            return;
        }
        let (count, old, new) = (commands as f64, self.cost.as_secs_f64(), spent.as_secs_f64());
        // A batch weighs as much as it took or was expected to, so the average falls as fast as it rises.
        let weight = (new.max(old * count) / AVERAGED.as_secs_f64()).min(1.0);
        self.cost = Duration::from_secs_f64(old * (1.0 - weight) + new / count * weight);
        self.overhead = total.saturating_sub(spent);
    }
}
