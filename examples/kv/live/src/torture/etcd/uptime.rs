//! Measures the time in which the cluster demonstrably had a leader that committed writes.
//!
//! Only this time counts when a lease is called late, so faults and a busy machine cause no false alarm.

use std::ops::Range;

/// The longest time from the start of one write to the end of the next, in microseconds, that still proves a
/// working cluster.
const GAP: u64 = 500_000;
/// The time that doesn't count at each end of a period. The leader advances the lease clock at this interval,
/// so a change of leader can lose that much on both sides.
const MARGIN: u64 = 500_000;

/// An acknowledged write.
#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    /// The times of the call's start and end.
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) term: u64,
}

/// The periods in which writes succeeded in quick succession and in one term.
#[derive(Debug, Default)]
pub(super) struct Uptime(Vec<Range<u64>>);

impl Uptime {
    /// Adds the periods that the consecutive writes of one client prove.
    pub(super) fn add(&mut self, writes: &[Write]) {
        for period in writes.chunk_by(|one, next| one.term == next.term && next.to - one.from <= GAP) {
            if let [first, .., last] = period {
                self.0.push(first.to + MARGIN..last.from.saturating_sub(MARGIN));
            }
        }
    }

    /// Returns the uptime between two times, in microseconds.
    pub(super) fn between(&self, from: u64, to: u64) -> u64 {
        self.0.iter().map(|period| period.end.min(to).saturating_sub(period.start.max(from))).sum()
    }
}

#[cfg(test)]
impl Uptime {
    /// Returns an uptime of exactly this period.
    pub(super) fn of(period: Range<u64>) -> Uptime {
        Uptime(vec![period])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the uptime in milliseconds after a write in each of these tenths of a second.
    fn uptime(tenths: impl Iterator<Item = u64>, latency: u64, term: fn(u64) -> u64) -> u64 {
        let write = |at| Write { from: at * 100_000, to: at * 100_000 + latency * 1_000, term: term(at) };
        let mut uptime = Uptime::default();
        uptime.add(&tenths.map(write).collect::<Vec<_>>());
        uptime.between(0, u64::MAX) / 1_000
    }

    #[test]
    fn only_quick_writes_of_one_term_count() {
        assert_eq!(uptime(0..=100, 0, |_| 1), 9_000);
        assert_eq!(uptime((0..=20).chain(80..=100), 0, |_| 1), 2_000);
        assert_eq!(uptime(0..=100, 0, |at| u64::from(at > 50)), 7_900);
        assert_eq!(uptime((0..=100).step_by(4), 300, |_| 1), 0);
        assert_eq!(uptime(0..=5, 0, |_| 1), 0);
    }

    #[test]
    fn a_period_counts_only_between_the_given_times() {
        let uptime = Uptime::of(10..20);
        assert_eq!([uptime.between(0, 12), uptime.between(13, 17), uptime.between(25, 30)], [2, 4, 0]);
    }
}
