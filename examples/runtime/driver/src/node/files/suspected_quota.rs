//! The size at which the files have found no space, although their volume reports some.
//!
//! The cause may be a quota, or may have passed, such as a lack of inodes. Only using more room tells which,
//! and under a quota that fails some writes again. So the size holds for a time that grows with each failure.

use std::time::Duration;

/// The time for which the first size holds, and the longest such time.
const FIRST_HOLD: Duration = Duration::from_secs(10);
const MAX_HOLD: Duration = Duration::from_secs(10_000);
const GROWTH: u32 = 10;
/// The time before the first report, in which a measurement may explain the failure, and between two reports.
const FIRST_REPORT: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct SuspectedQuota {
    /// The bytes of the log and the snapshots at the failure.
    size: Option<u64>,
    /// The time for which the last size was to hold.
    hold: Duration,
    /// The times at which the size ends and at which it is reported, from the first tick after the failure.
    times: Option<(Duration, Duration)>,
}

impl SuspectedQuota {
    pub(super) fn size(&self) -> Option<u64> {
        self.size
    }

    pub(super) fn on_failure(&mut self, size: u64) {
        if self.size.replace(size).is_none() {
            self.hold = (self.hold * GROWTH).clamp(FIRST_HOLD, MAX_HOLD);
        }
        self.times = None;
    }

    /// Forgets the size and all failures, if they show no quota.
    pub(super) fn dismiss_if(&mut self, is_refuted: impl FnOnce(u64) -> bool) {
        if self.size.is_some_and(is_refuted) {
            *self = SuspectedQuota::default();
        }
    }

    /// Ends the size once writes have succeeded for its time. Returns it with the rest of that time, if a
    /// report is due.
    pub(super) fn tick(&mut self, now: Duration, is_full: bool) -> Option<(u64, Duration)> {
        let size = self.size?;
        let (end, report) = self.times.get_or_insert((now + self.hold, now + FIRST_REPORT));
        if is_full {
            *end = now + self.hold;
        }
        if now >= *end {
            self.size = None;
        } else if now >= *report {
            *report = now + REPORT_INTERVAL;
            return Some((size, *end - now));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails at the second `start`. Returns the seconds for which the size holds, and the number of reports.
    fn fail(quota: &mut SuspectedQuota, start: u64, full_for: u64) -> (u64, usize) {
        quota.on_failure(7);
        let mut reports = 0;
        for second in 0.. {
            reports += quota.tick(Duration::from_secs(start + second), second < full_for).iter().count();
            if quota.size().is_none() {
                return (second, reports);
            }
        }
        panic!("the range has no end")
    }

    #[test]
    fn a_quota_that_lasts_is_tried_ever_more_rarely_and_is_reported_while_it_holds() {
        let mut quota = SuspectedQuota::default();
        let holds = [0, 1, 2, 3, 4].map(|round| fail(&mut quota, round * 20_000, 0));
        assert_eq!(holds, [(10, 1), (100, 1), (1_000, 2), (10_000, 17), (10_000, 17)]);
        quota.on_failure(7);
        quota.dismiss_if(|size| size == 7);
        assert_eq!(fail(&mut quota, 200_000, 31), (40, 1));
    }
}
