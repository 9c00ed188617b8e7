//! Decides how much may be in flight, by how long the last writes took.
//!
//! If 40 writes were in flight and the last of them took 0.2 s, then 120 will take 0.6 s (Little's law). That
//! holds for a slow machine, disk or link alike, and includes the work of other nodes. But it is wrong for a
//! mere delay, such as a long link. So the limit applies only once a write takes clearly longer than usual.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Add, Sub};
use std::time::Duration;

/// The time for which admitted writes may wait for each other. A read or an urgent write waits as long. It
/// covers the longest batch of commands, so that the next batch is ready when one ends.
const MAX_DELAY: Duration = Duration::from_millis(500);
/// The delay that shows no backlog yet, because a busy machine or a sync causes it now and then.
const JITTER: Duration = Duration::from_millis(100);
/// Under overload, a write may wait for its spare time divided by this. That leaves half of that time for the
/// backlog in flight, and a quarter for a wrong estimate.
const WAIT_DIVISOR: u32 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Amount {
    pub(super) writes: usize,
    pub(super) bytes: usize,
}

impl Amount {
    pub(super) const MAX: Amount = Amount { writes: usize::MAX, bytes: usize::MAX };

    pub(super) fn is_below(self, limit: Amount) -> bool {
        self.writes < limit.writes && self.bytes < limit.bytes
    }
}

impl Add for Amount {
    type Output = Amount;

    fn add(self, other: Amount) -> Amount {
        Amount {
            writes: self.writes.saturating_add(other.writes),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }
}

impl Sub for Amount {
    type Output = Amount;

    fn sub(self, other: Amount) -> Amount {
        Amount {
            writes: self.writes.saturating_sub(other.writes),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }
}

/// Writes that began together.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flight {
    /// It grows with each flight of the node.
    pub(super) number: u64,
    pub(super) amount: Amount,
    pub(super) began: Duration,
    /// Whether it is a single write that had no backlog before it.
    pub(super) is_alone: bool,
}

/// The load at the start of a flight, with the flight itself, and the time since which it has been worked on.
#[derive(Clone, Copy, Debug)]
struct Start {
    load: Amount,
    since: Duration,
}

/// The last flight that has finished.
#[derive(Clone, Copy, Debug)]
struct Sample {
    /// The load at its start, and the time that this load took.
    load: Amount,
    load_time: Duration,
    own_time: Duration,
}

/// The writes in flight, of one group or of the whole node.
#[derive(Debug, Default)]
pub(super) struct Meter {
    /// In the order of their numbers.
    flights: VecDeque<(Flight, Start)>,
    /// The sum of their amounts.
    load: Amount,
    /// The flights that later ones don't wait for, because they were overtaken or seem [lost](is_lost).
    stragglers: BTreeMap<u64, (Flight, Start)>,
    /// The time at which a flight last finished, or began after idleness.
    moved_at: Duration,
    sample: Option<Sample>,
    /// The time of a write without a backlog: the shortest since one was alone.
    base: Duration,
    /// Whether a write waits because of this limit.
    has_waiters: bool,
    overload: Option<Overload>,
}

/// The state after a write has run out of time, which shows that the load is more than a burst.
#[derive(Clone, Copy, Debug)]
struct Overload {
    /// The longest wait of such a write, and the time of the last refusal.
    futile_wait: Duration,
    refused_at: Duration,
}

impl Meter {
    pub(super) fn load(&self) -> Amount {
        self.load
    }

    pub(super) fn base(&self) -> Duration {
        self.base
    }

    /// Returns whether the limit holds however young the flights are.
    pub(super) fn is_limiting(&self) -> bool {
        self.has_waiters || self.overload.is_some()
    }

    pub(super) fn begin(&mut self, flight: Flight) {
        if self.flights.is_empty() {
            self.moved_at = flight.began;
        }
        self.load = self.load + flight.amount;
        self.flights.push_back((flight, Start { load: self.load, since: self.moved_at.min(flight.began) }));
    }

    /// Notes that a flight is applied.
    pub(super) fn finish(&mut self, number: u64, now: Duration) {
        let before = self.load;
        self.set_aside(|flight| flight.number < number);
        let overtaken = before - self.load;
        let Some((flight, start)) = self.remove(number) else { return };
        let own_time = now.saturating_sub(flight.began);
        self.moved_at = now;
        self.sample = Some(Sample {
            load: start.load - overtaken,
            load_time: now.saturating_sub(start.since),
            own_time,
        });
        self.base = if flight.is_alone { own_time } else { self.base.min(own_time) };
    }

    /// Stops counting a flight whose time would say nothing about the load.
    pub(super) fn forget(&mut self, number: u64) {
        self.remove(number);
    }

    /// Stops counting the flights that seem lost.
    pub(super) fn set_aside_lost(&mut self, now: Duration) {
        let base = self.base;
        self.set_aside(|flight| is_lost(flight.began, base, now));
    }

    fn set_aside(&mut self, straggles: impl Fn(&Flight) -> bool) {
        while let Some(&(flight, start)) = self.flights.front().filter(|(oldest, _)| straggles(oldest)) {
            self.flights.pop_front();
            self.load = self.load - flight.amount;
            self.stragglers.insert(flight.number, (flight, start));
        }
    }

    fn remove(&mut self, number: u64) -> Option<(Flight, Start)> {
        let Ok(at) = self.flights.binary_search_by_key(&number, |(flight, _)| flight.number) else {
            return self.stragglers.remove(&number);
        };
        self.flights.remove(at).inspect(|(flight, _)| self.load = self.load - flight.amount)
    }

    /// Returns how long a write with this time `left` may be expected to take.
    pub(super) fn allowance(&self, left: Duration, base: Duration) -> Duration {
        if !self.is_limiting() {
            return left;
        }
        let cautious = left - left.saturating_sub(base) / (WAIT_DIVISOR - 1);
        // A write may just miss a sync or a batch, so fewer writes in flight wouldn't save that time.
        cautious.max(left.min(2 * base))
    }

    /// Returns the load at which a write with this time `left` must wait. It is above zero.
    pub(super) fn limit(&self, left: Duration, base: Duration, now: Duration) -> Amount {
        let age = self.flights.front().map_or(Duration::ZERO, |(oldest, _)| now - oldest.began);
        if !self.is_limiting() && age <= 2 * base + JITTER {
            return Amount::MAX;
        }
        let target = self.allowance(left, base).min(max_time(base));
        let scale =
            |amount: usize, time: Duration| (amount as f64 * target.div_duration_f64(time)).round() as usize;
        let fitting = match self.sample {
            _ if age > target => Amount::default(),
            Some(Sample { load, load_time, own_time }) if !load_time.is_zero() => {
                // A load under which a write was in time isn't lowered.
                let time = if own_time <= target { load_time.min(target) } else { load_time };
                Amount { writes: scale(load.writes, time), bytes: scale(load.bytes, time) }
            }
            Some(_) | None => Amount::MAX,
        };
        // One more write corrects any estimate, and lets the shares of the nodes even out.
        fitting + Amount { writes: 1, bytes: 1 }
    }

    /// Notes whether a write waits because of this limit.
    pub(super) fn set_waiters(&mut self, has_waiters: bool) {
        self.has_waiters = has_waiters;
    }

    /// Notes that a write was refused after this wait.
    pub(super) fn on_refused(&mut self, waited: Duration, now: Duration) {
        let futile_wait = self.overload.map_or(waited, |it| it.futile_wait.max(waited));
        self.overload = Some(Overload { futile_wait, refused_at: now });
    }

    /// Ends the overload once no write waits, and none was refused while the present ones were in flight.
    pub(super) fn review_overload(&mut self, now: Duration) {
        self.overload.take_if(|it| !self.has_waiters && now - it.refused_at > max_time(self.base));
    }

    /// Returns whether a write has waited long enough under overload. It loses no more than the futile wait,
    /// so a hasty caller doesn't cut short the patient ones.
    pub(super) fn sheds(&self, waited: Duration, left: Duration) -> bool {
        let spare = left.saturating_sub(self.base);
        self.overload.is_some_and(|it| spare < it.futile_wait) && spare / (WAIT_DIVISOR - 1) < waited
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.flights.shrink_to_fit();
    }
}

/// Returns the longest time in flight for which writes are admitted, whatever their deadlines.
pub(super) fn max_time(base: Duration) -> Duration {
    2 * base + MAX_DELAY
}

/// Returns whether a write has as little of its time left as it may wait under overload.
pub(super) fn has_waited_most(waited: Duration, left: Duration) -> bool {
    left <= waited / (WAIT_DIVISOR - 1)
}

/// Returns whether a flight takes so much longer than any target that it may be lost, or stuck for a reason
/// of its own.
pub(super) fn is_lost(began: Duration, base: Duration, now: Duration) -> bool {
    now - began > 3 * max_time(base)
}
