//! The leader's part in leases: it measures the time for their replicated clock.

use std::time::Duration;

pub use crate::command::leases::INTERVAL;
use crate::command::leases::Tick;
use crate::machine::Machine;

/// Makes the [`Tick`]s of one leadership. Time without a leader doesn't count, because clients can't renew
/// their leases then. All moments are measured from the same one, such as the start of the process.
#[derive(Clone, Debug, Default)]
pub struct Ticker {
    /// A number of ticks, and a moment at which the last of them had been made.
    since: Option<(u64, Duration)>,
}

/// A tick to propose, with the moment at which it was made.
#[derive(Clone, Copy, Debug)]
pub struct Made {
    /// The tick.
    pub tick: Tick,
    at: Duration,
}

impl Ticker {
    /// Returns the next tick, or `None` if there is neither a lease nor an unfinished import. Read `now`
    /// while you hold `machine`.
    pub fn tick(&mut self, machine: &Machine, now: Duration) -> Option<Made> {
        let number = machine.ticks();
        let since = self.since.filter(|(ticks, _)| *ticks == number).map_or(now, |(_, since)| since);
        self.since = Some((number, since));
        let tick = Tick { number, elapsed: now.saturating_sub(since), seen: machine.applied() };
        let has_leases = machine.view().is_some_and(|view| !view.leases().is_empty());
        (has_leases || machine.staged().is_some()).then_some(Made { tick, at: now })
    }

    /// Notes that this tick has advanced the clock.
    pub fn on_ticked(&mut self, made: Made) {
        self.since = Some((made.tick.number + 1, made.at));
    }
}
