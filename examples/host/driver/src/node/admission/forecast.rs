//! Judges whether the next write would finish before its deadline.

use std::time::Duration;

use super::window::Window;
use crate::driver::Pipeline;

/// Under overload, a write waits for its time divided by this.
pub(super) const WAIT_DIVISOR: u32 = 4;
/// The margin for an error in a forecast, as a share of the time that exceeds a round trip.
const MARGIN_PERCENT: u32 = 70;
/// A backlog below this is no reason to refuse a write.
const LITTLE_WORK: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Prospect {
    InTime,
    /// It would be late now, but the estimate may yet fall.
    Doubtful,
    Futile,
}

#[cfg_attr(test, derive(Default))]
pub(super) struct Forecast {
    round_trip: Duration,
    /// The time that the present writes take.
    observed: Duration,
    /// The time for the known backlog, and for one more command.
    work: Duration,
    cost: Duration,
    /// The same if each voter has as many writes that the others don't know of yet.
    shared_work: Duration,
    shared_cost: Duration,
    /// Whether the group has no write in flight.
    is_group_idle: bool,
    /// Whether all waiting writes fit into the window, and none has run out of time.
    is_end_of_burst: bool,
}

impl Forecast {
    pub(super) fn new(
        window: &Window,
        check_time: Duration,
        is_end_of_burst: bool,
        pipeline: &Pipeline,
        now: Duration,
    ) -> Forecast {
        let (work, shared_cost) =
            (window.work(pipeline), pipeline.cost.saturating_mul(pipeline.voters as u32));
        Forecast {
            round_trip: window.round_trip(),
            observed: window.latency(now) + check_time,
            work,
            cost: pipeline.cost,
            shared_work: work.saturating_add(shared_cost.saturating_mul(window.unanswered() as u32)),
            shared_cost,
            is_group_idle: pipeline.is_idle(),
            is_end_of_burst,
        }
    }

    /// Notes an admitted write.
    pub(super) fn add(&mut self) {
        self.work = self.work.saturating_add(self.cost);
        self.shared_work = self.shared_work.saturating_add(self.shared_cost);
        self.is_group_idle = false;
    }

    /// Judges a write that has `waited` this long in the queue, and has this time `left`.
    pub(super) fn judge(&self, waited: Duration, left: Duration) -> Prospect {
        let expected = self.observed.max(self.work);
        // On a long link, the machine works while the unknown writes travel.
        let feared = expected.max(self.shared_work.saturating_sub(self.round_trip));
        let backlog = feared.saturating_sub(self.round_trip);
        // Such a write meets no overload, however little time it has.
        if waited.is_zero() && (self.is_group_idle || backlog < LITTLE_WORK) {
            return Prospect::InTime;
        }
        // Only applying a command corrects the estimate of its cost, so an idle group must not rely on it.
        if self.is_group_idle && left > self.round_trip {
            return Prospect::InTime;
        }
        let is_old = left <= waited / (WAIT_DIVISOR - 1);
        // The last few writes risk an unknown outcome, rather than be refused although they might succeed.
        let (least, cautious) = match is_old && self.is_end_of_burst {
            true => (self.work, self.work),
            false => (expected, feared.saturating_add(backlog / 100 * MARGIN_PERCENT)),
        };
        if cautious < left {
            Prospect::InTime
        } else if left <= self.round_trip || (is_old && left <= least) {
            Prospect::Futile
        } else {
            Prospect::Doubtful
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a write behind a backlog, on a link with a round trip of 50 ms. All times are milliseconds.
    fn judge(backlog: u64, waited: u64, left: u64) -> Prospect {
        let [round_trip, work, waited, left] = [50, 50 + backlog, waited, left].map(Duration::from_millis);
        Forecast { round_trip, work, ..Forecast::default() }.judge(waited, left)
    }

    #[test]
    fn a_caller_who_has_lost_its_time_elsewhere_is_refused_only_behind_a_backlog() {
        assert_eq!([judge(20, 0, 10), judge(200, 0, 10)], [Prospect::InTime, Prospect::Futile]);
    }

    #[test]
    fn a_write_waits_for_a_shorter_backlog_until_most_of_its_time_is_gone() {
        let prospects = [0, 700, 800].map(|waited| judge(400, waited, 1_000 - waited));
        assert_eq!(prospects, [Prospect::InTime, Prospect::Doubtful, Prospect::Futile]);
    }
}
