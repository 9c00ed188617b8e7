//! The replicated clock, and the time at which each lease ends by it.
//!
//! The clock lags behind real time, so a renewal can't read its deadline from it. The time of a renewed lease
//! begins with the first [`Tick`] that was made after the renewal. Later ticks add no more than the real time
//! since then, so a lease never ends early.

use std::collections::{BTreeMap, BTreeSet};

use raft_proto::Index;

use crate::command::leases::Tick;

/// The end of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Deadline {
    /// It ends when the clock shows this many microseconds.
    At(u64),
    /// This command has granted or renewed it, and its time hasn't begun.
    Pending(Index),
}

/// See the [module](self). Until the first tick, no lease has a deadline.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// The number of ticks.
    pub(super) ticks: u64,
    /// The sum of their times, in microseconds.
    pub(super) now: u64,
    /// The imported leases whose time hasn't begun, with the seconds that they get instead of their full
    /// time.
    pub(super) shortened: BTreeMap<i64, i64>,
    by_lease: BTreeMap<i64, Deadline>,
    in_order: BTreeSet<(Deadline, i64)>,
}

impl Deadlines {
    pub(super) fn get(&self, lease: i64) -> Option<Deadline> {
        self.by_lease.get(&lease).copied()
    }

    /// Returns the leases with their deadlines, the earliest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Deadline, i64)> {
        self.in_order.iter().copied()
    }

    pub(super) fn set(&mut self, lease: i64, deadline: Deadline) {
        if let Some(before) = self.by_lease.insert(lease, deadline) {
            self.in_order.remove(&(before, lease));
        }
        self.in_order.insert((deadline, lease));
    }

    /// Gives a lease its full time, because of the command with this index.
    pub(super) fn renew(&mut self, lease: i64, index: Index) {
        self.begin(lease, index, None);
    }

    /// Gives a lease these seconds, or else its full time, because of the command with this index.
    pub(super) fn begin(&mut self, lease: i64, index: Index, seconds: Option<i64>) {
        match seconds {
            Some(seconds) => self.shortened.insert(lease, seconds),
            None => self.shortened.remove(&lease),
        };
        if self.ticks > 0 {
            self.set(lease, Deadline::Pending(index));
        }
    }

    pub(super) fn remove(&mut self, lease: i64) {
        self.shortened.remove(&lease);
        if let Some(deadline) = self.by_lease.remove(&lease) {
            self.in_order.remove(&(deadline, lease));
        }
    }

    /// Advances the clock. `ttl` returns the full time of a lease, in seconds.
    pub(super) fn advance(&mut self, tick: &Tick, ttl: impl Fn(i64) -> i64) {
        self.ticks += 1;
        self.now = self.now.saturating_add(u64::try_from(tick.elapsed.as_micros()).unwrap_or(u64::MAX));
        let seen = (Deadline::Pending(Index::ZERO), i64::MIN)..=(Deadline::Pending(tick.seen), i64::MAX);
        let begun: Vec<i64> = self.in_order.range(seen).map(|(_, lease)| *lease).collect();
        for lease in begun {
            let seconds = self.shortened.remove(&lease).unwrap_or_else(|| ttl(lease));
            let micros = seconds.unsigned_abs().saturating_mul(1_000_000);
            self.set(lease, Deadline::At(self.now.saturating_add(micros)));
        }
    }

    /// Returns the lease whose time has been over for longest.
    pub(super) fn overdue(&self) -> Option<i64> {
        self.iter().next().filter(|(deadline, _)| *deadline <= Deadline::At(self.now)).map(|(_, lease)| lease)
    }
}
