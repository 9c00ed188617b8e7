//! Measures how long a state machine takes.

use std::time::Duration;

/// The bounds of the time for the commands of one batch.
const MIN_BATCH: Duration = Duration::from_millis(50);
const MAX_BATCH: Duration = Duration::from_millis(500);
/// The work that the two averages cover. The short one notices a rise at once, and the long one remembers
/// costly commands among cheap ones.
const AVERAGED: Duration = Duration::from_millis(100);
const REMEMBERED: Duration = Duration::from_secs(1);
/// The free commands that the long average assumes, so that a single slow one hardly counts.
const ASSUMED: f64 = 10.0;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Speed {
    /// The short average, in seconds.
    recent: f64,
    /// The seconds and the commands of the long average.
    seconds: f64,
    commands: f64,
    /// The rest of the last batch's time, such as the wait for readers and a database's commit.
    overhead: Duration,
}

impl Speed {
    /// Returns the average time for checking and applying a command.
    pub(super) fn cost(&self) -> Duration {
        Duration::from_secs_f64(self.recent.max(self.seconds / (self.commands + ASSUMED)))
    }

    /// Returns the time for the commands of the next batch.
    pub(super) fn limit(&self) -> Duration {
        self.overhead.saturating_mul(10).clamp(MIN_BATCH, MAX_BATCH)
    }

    /// Notes a batch whose commands have `spent` this part of its `total` time.
    pub(super) fn on_batch(&mut self, commands: usize, spent: Duration, total: Duration) {
        if commands == 0 {
            return;
        }
        let (count, old, new) = (commands as f64, self.recent, spent.as_secs_f64());
        // A batch weighs as much as it took or was expected to, so the average falls as fast as it rises.
        let weight = (new.max(old * count) / AVERAGED.as_secs_f64()).min(1.0);
        self.recent = old * (1.0 - weight) + new / count * weight;
        let kept = (REMEMBERED.as_secs_f64() / (self.seconds + new)).min(1.0);
        (self.seconds, self.commands) = ((self.seconds + new) * kept, (self.commands + count) * kept);
        self.overhead = total.saturating_sub(spent);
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
    fn the_cost_follows_a_rise_and_a_mix_but_forgets_a_hiccup() {
        assert_eq!(cost_after(&[(100_000, 100), (1, 250)]), 250);
        assert!((15..=24).contains(&cost_after(&[(1, 250), (10, 10)].repeat(9))));
        assert_eq!(cost_after(&[(100_000, 100), (1, 5_000), (1, 0)]), 0);
    }
}
