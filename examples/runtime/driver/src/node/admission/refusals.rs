//! Decides when a node has refused enough writes for a warning.

use std::time::Duration;

/// The time without an admitted write after which health warns. An election is over by then. It is also the
/// length of the periods in which writes are counted.
const PERIOD: Duration = Duration::from_secs(5);
/// The percentage of refused writes that is worth a warning, and the periods in a row that must reach it. A
/// burst that is cut short can touch two.
const MIN_PERCENT: u64 = 10;
const MIN_PERIODS: u32 = 3;

/// The refusals for which health warns.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Refusing {
    /// The node has admitted no write for this long.
    All(Duration),
    /// The node has refused this percentage of its writes in the last period, and many in the ones before.
    Percent(u64),
}

#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// The time at which a write was last admitted.
    admitted_at: Duration,
    /// The time since which writes have waited in vain, and that of the last refusal.
    in_vain: Option<(Duration, Duration)>,
    /// The start of the present period, and its writes.
    counted_from: Duration,
    admitted: u64,
    refused: u64,
    /// The percentage of the last period, and the number of periods in a row with many refusals.
    percent: u64,
    periods: u32,
}

impl Refusals {
    pub(super) fn on_admitted(&mut self, writes: usize, now: Duration) {
        (self.admitted_at, self.in_vain) = (now, None);
        self.admitted += writes as u64;
    }

    pub(super) fn on_refused(&mut self, arrived: Duration, now: Duration) {
        let is_unbroken = |(_, last): &(Duration, Duration)| arrived <= *last + PERIOD;
        let since =
            self.in_vain.filter(is_unbroken).map_or(arrived.max(self.admitted_at), |(since, _)| since);
        self.in_vain = Some((since, now));
        self.refused += 1;
    }

    /// Returns the refusals that are worth a warning now. Call this in each tick.
    pub(crate) fn review(&mut self, now: Duration) -> Option<Refusing> {
        if now - self.counted_from >= PERIOD {
            self.percent = 100 * self.refused / (self.refused + self.admitted).max(1);
            self.periods = if self.percent >= MIN_PERCENT { self.periods.saturating_add(1) } else { 0 };
            (self.counted_from, self.admitted, self.refused) = (now, 0, 0);
        }
        match self.in_vain {
            Some((since, last)) if last - since >= PERIOD && now - last <= PERIOD => {
                Some(Refusing::All(last - since))
            }
            _ => (self.periods >= MIN_PERIODS).then_some(Refusing::Percent(self.percent)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_does_not_refuse_all_writes_if_it_has_admitted_others_during_a_long_wait() {
        let mut refusals = Refusals::default();
        let [arrived, admitted, soon, later] = [1, 9, 10, 15].map(Duration::from_secs);
        refusals.on_admitted(1, admitted);
        refusals.on_refused(arrived, soon);
        assert_eq!(refusals.review(soon), None);
        refusals.on_refused(admitted, later);
        assert_eq!(refusals.review(later), Some(Refusing::All(later - admitted)));
    }

    /// Returns the seconds with a warning, if the node refuses so many of 100 writes in some seconds.
    fn warnings(percent: usize, seconds: std::ops::Range<u64>) -> Vec<u64> {
        let mut refusals = Refusals::default();
        let warns = |second: &u64| {
            let (now, refused) =
                (Duration::from_secs(*second), percent * usize::from(seconds.contains(second)));
            (0..refused).for_each(|_| refusals.on_refused(now, now));
            refusals.on_admitted(100 - refused, now);
            refusals.review(now).is_some()
        };
        (1..100).filter(warns).collect()
    }

    #[test]
    fn only_a_large_share_that_lasts_is_worth_a_warning_and_that_ends_soon_after_it() {
        assert_eq!(warnings(33, 21..61), Vec::from_iter(35..65));
        assert!(warnings(9, 1..100).is_empty());
        assert!((1..20).all(|start| warnings(90, start..start + 5).is_empty()));
    }
}
