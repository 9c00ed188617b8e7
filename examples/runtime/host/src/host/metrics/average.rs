//! A moving average that several threads update.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// The moving average of the time that one kind of call takes.
#[derive(Debug, Default)]
pub(super) struct AverageTime {
    micros: AtomicU32,
}

impl AverageTime {
    /// Counts a call with a weight of an eighth. Of two at the same moment, one may be lost.
    pub(super) fn record(&self, took: Duration) {
        let average = (self.get() * 7 + took) / 8;
        self.micros.store(u32::try_from(average.as_micros()).unwrap_or(u32::MAX), Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> Duration {
        Duration::from_micros(self.micros.load(Ordering::Relaxed).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_call_counts_at_once_and_is_forgotten_after_many_quick_ones() {
        let time = AverageTime::default();
        time.record(Duration::from_secs(8));
        assert_eq!(time.get(), Duration::from_secs(1));
        (0..100).for_each(|_| time.record(Duration::from_micros(10)));
        assert!(time.get() < Duration::from_micros(20));
    }
}
