//! Tells a slow disk from a noisy one.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The number of seconds with syncs that a summary covers.
const WINDOW: usize = 5;

/// The mean duration of syncs from which a disk is slow.
pub(crate) const SLOW_SYNC: Duration = Duration::from_millis(40);

/// Collects the durations of a node's syncs, for
/// [`Driver::set_sync_time`](crate::driver::Driver::set_sync_time). All groups on a disk share one.
///
/// It keeps the mean of each of the last five seconds that had a sync. Idle time changes nothing, because it
/// doesn't show that a disk has recovered.
#[derive(Clone, Debug, Default)]
pub(crate) struct SyncTimes {
    /// The total duration and the number of the syncs in each second, the latest first.
    seconds: [(Duration, u32); WINDOW],
    latest: u64,
}

impl SyncTimes {
    /// Records a sync that has ended at `now`, which is the time since any fixed moment.
    pub(crate) fn record(&mut self, now: Duration, took: Duration) {
        if std::mem::replace(&mut self.latest, now.as_secs()) == now.as_secs() {
            let (total, count) = self.seconds[0];
            self.seconds[0] = (total.saturating_add(took), count.saturating_add(1));
            return;
        }
        // Five syncs of several seconds would take too long, but a single one must not move the median.
        let covered = if took.as_secs() > 0 { 2 } else { 1 };
        self.seconds.rotate_right(covered);
        self.seconds[..covered].fill((took, 1));
    }

    /// Returns how long recent syncs took.
    pub(crate) fn summary(&self) -> SyncTime {
        let mut means = self.seconds.map(|(total, count)| total.checked_div(count));
        means.sort_unstable();
        let missing = means.iter().filter(|mean| mean.is_none()).count();
        let micros = |at: usize| {
            let mean = means.get(at).copied().flatten().unwrap_or_default();
            u32::try_from(mean.as_micros()).unwrap_or(u32::MAX)
        };
        SyncTime { least_us: micros(0), typical_us: micros((missing + WINDOW - 1) / 2) }
    }
}

/// The duration of a node's syncs, in the last five seconds that had any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncTime {
    least_us: u32,
    typical_us: u32,
}

impl SyncTime {
    /// Returns the mean of the fastest second, or zero if fewer than five have had a sync.
    pub fn least(self) -> Duration {
        Duration::from_micros(self.least_us.into())
    }

    /// Returns the mean of the median second, or zero if nothing is measured.
    pub fn typical(self) -> Duration {
        Duration::from_micros(self.typical_us.into())
    }

    /// Returns whether the mean was at least 40 ms in each of the five seconds.
    pub fn is_slow(self) -> bool {
        self.least() >= SLOW_SYNC
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the least and the typical time after syncs of these milliseconds, with a pause before each.
    fn after(syncs: &[u64], pause: u64) -> [u128; 2] {
        let (mut times, mut now) = (SyncTimes::default(), 0);
        for took in syncs {
            now += pause + took;
            times.record(Duration::from_millis(now), Duration::from_millis(*took));
        }
        [times.summary().least(), times.summary().typical()].map(|time| time.as_millis())
    }

    #[test]
    fn only_a_lasting_delay_raises_the_least_time() {
        assert_eq!(after(&[], 0), [0, 0]);
        assert_eq!(after(&[300; 10], 0), [0, 300]);
        assert_eq!(after(&[300; 15], 0), [300, 300]);
        assert_eq!(after(&[300; 5], 3_600_000), [300, 300]);
        assert_eq!(after(&[2_500; 3], 0), [2_500, 2_500]);
        assert_eq!(after(&[1, 1, 1, 1, 60_000], 1_000), [1, 1]);
        assert_eq!(after(&[300, 300, 300, 300, 300, 1], 1_000), [1, 300]);
    }
}
