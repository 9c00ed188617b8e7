//! Measures how long a state machine takes.

use std::time::Duration;

use crate::fixed_time::FixedTime;

/// The bounds of the time for the commands of one batch.
const MIN_BATCH: Duration = Duration::from_millis(50);
const MAX_BATCH: Duration = Duration::from_millis(500);
/// The work that the average covers. It is a few batches, so that the estimate is recent.
const AVERAGED: Duration = Duration::from_millis(100);

/// Returns the time for the commands of a batch, beside which its `overhead` matters little.
pub(crate) fn full_batch(overhead: Duration) -> Duration {
    overhead.saturating_mul(10).min(MAX_BATCH)
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Speed {
    /// The average seconds for a command, after the last batch and after the one before.
    average: f64,
    previous: Option<f64>,
    /// The time of the last batch.
    total: Duration,
    /// The part of it that no command took, such as the wait for readers and a database's commit.
    overhead: Duration,
    fixed: FixedTime,
}

impl Speed {
    /// Returns the time for checking and applying a command. A rise counts once a second batch confirms it,
    /// so a single slow command holds back no write.
    pub(super) fn cost(&self) -> Duration {
        Duration::from_secs_f64(self.average.min(self.previous.unwrap_or_default()))
    }

    pub(super) fn last_batch(&self) -> Duration {
        self.total
    }

    /// Returns the part of the overhead that doesn't grow with a batch.
    pub(super) fn fixed_time(&self) -> Duration {
        self.fixed.get()
    }

    /// Returns the time for the commands of the next batch.
    pub(super) fn limit(&self) -> Duration {
        full_batch(self.overhead).max(MIN_BATCH)
    }

    /// Notes a batch whose commands have `spent` this part of its `total` time.
    pub(super) fn on_batch(&mut self, commands: usize, spent: Duration, total: Duration) {
        if commands == 0 {
            return;
        }
        let (count, new) = (commands as f64, spent.as_secs_f64());
        let old = if self.previous.is_some() { self.average } else { new / count };
        // A batch weighs as much as it took or was expected to, so the average falls as fast as it rises.
        let weight = (new.max(old * count) / AVERAGED.as_secs_f64()).min(1.0);
        self.previous = Some(old);
        self.average = old * (1.0 - weight) + new / count * weight;
        self.total = total;
        self.overhead = total.saturating_sub(spent);
        self.fixed.on_batch(commands, self.overhead);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the cost in milliseconds after batches with these commands and milliseconds.
    fn cost_after(batches: &[(usize, u64)]) -> u128 {
        let mut speed = Speed::default();
        for (commands, time) in batches.iter().map(|(count, millis)| (*count, Duration::from_millis(*millis)))
        {
            speed.on_batch(commands, time, time);
        }
        speed.cost().as_millis()
    }

    #[test]
    fn the_cost_follows_a_rise_and_a_fall_but_ignores_a_hiccup() {
        assert_eq!(cost_after(&[(1, 250)]), 250);
        assert_eq!(cost_after(&[(100_000, 100), (1, 250), (1, 250)]), 250);
        assert_eq!(cost_after(&[(1, 250), (1, 250), (1, 0)]), 0);
        assert_eq!(cost_after(&[(100_000, 100), (1, 5_000)]), 0);
        assert_eq!(cost_after(&[(100_000, 100), (1, 5_000), (1, 0)]), 0);
    }
}
