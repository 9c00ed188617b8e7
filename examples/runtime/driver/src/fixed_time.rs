//! Measures the time that a sync or a batch of commands takes however little it holds.
//!
//! Fewer writes in flight can't save that time, so admission must not mistake it for a backlog. A stage sees
//! the writes of all nodes, so the other nodes' load doesn't disturb this measurement.

use std::time::Duration;

/// The entries that are no backlog, because each of three nodes may always have one in flight.
const SMALL: usize = 3;
/// The factor by which two sizes must differ, so that the difference in time is more than jitter.
const RATIO: usize = 4;

#[derive(Clone, Copy, Debug, Default)]
struct Batch {
    size: usize,
    time: Duration,
}

/// Returns the time of an empty batch, on the line through two others. `None` if their sizes are similar.
fn extrapolate(first: Batch, second: Batch) -> Option<Duration> {
    let (small, large) = if first.size < second.size { (first, second) } else { (second, first) };
    (small.size.saturating_mul(RATIO) < large.size).then(|| {
        let share = small.size as f64 / (large.size - small.size) as f64;
        small.time.saturating_sub(large.time.saturating_sub(small.time).mul_f64(share))
    })
}

/// The fixed time of a stage. The size of a batch is its number of entries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FixedTime {
    time: Duration,
    previous: Batch,
    /// The batch that has last set the time. It shows a size that changes little by little.
    measured: Batch,
}

impl FixedTime {
    pub(crate) fn get(&self) -> Duration {
        self.time
    }

    pub(crate) fn on_batch(&mut self, size: usize, time: Duration) {
        let batch = Batch { size, time };
        let extrapolated = || extrapolate(self.previous, batch).or(extrapolate(self.measured, batch));
        if let Some(fixed) = (size <= SMALL).then_some(time).or_else(extrapolated) {
            (self.time, self.measured) = (fixed, batch);
        }
        (self.time, self.previous) = (self.time.min(time), batch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the fixed microseconds after batches of these sizes, on a stage with these costs.
    fn after(stage: &mut FixedTime, sizes: &[usize], (fixed, each): (usize, usize)) -> usize {
        for size in sizes {
            stage.on_batch(*size, Duration::from_micros((fixed + each * size) as u64));
        }
        (stage.get().as_secs_f64() * 1e6).round() as usize
    }

    #[test]
    fn a_backlog_never_counts_as_fixed_time() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..200 {
            let (mut stage, costs) = (FixedTime::default(), (rng.usize(..500_000), rng.usize(..20_000)));
            for _ in 0..50 {
                let size = rng.usize(1..1_000) >> rng.u32(..8);
                assert!(after(&mut stage, &[size], costs) <= costs.0 + 3 * costs.1);
            }
        }
    }

    #[test]
    fn a_change_is_seen_once_the_batches_have_grown_or_shrunk_enough() {
        let (mut rng, mut stage) = (fastrand::Rng::with_seed(1), FixedTime::default());
        for _ in 0..200 {
            let (costs, size) = ((rng.usize(..900_000), rng.usize(..2_000)), rng.usize(4..100));
            let gradual =
                Vec::from_iter((0..20).rev().map(|step| size * 5_usize.pow(step) / 4_usize.pow(step)));
            let sizes = if rng.bool() { &[size, 5 * size][..] } else { &gradual };
            assert_eq!(after(&mut stage, sizes, costs), costs.0, "{sizes:?}");
        }
    }

    #[test]
    fn a_small_batch_raises_the_time_and_any_batch_lowers_it() {
        let mut stage = FixedTime::default();
        assert_eq!(after(&mut stage, &[2], (5_000, 0)), 5_000);
        assert_eq!(after(&mut stage, &[4], (9_000, 0)), 5_000);
        assert_eq!(after(&mut stage, &[4], (100, 0)), 100);
    }
}
