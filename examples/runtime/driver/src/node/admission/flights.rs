//! Follows the submitted writes of a group until they are applied here.

use std::collections::VecDeque;
use std::ops::{Add, Sub};
use std::time::Duration;

use raft_proto::{Index, Term};

use super::meter::Checkpoint;
use crate::driver::Pipeline;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Amount {
    pub(super) writes: usize,
    pub(super) bytes: usize,
}

impl Amount {
    pub(crate) const ZERO: Amount = Amount { writes: 0, bytes: 0 };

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
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Flight {
    pub(super) amount: Amount,
    /// The time at which the last of them has entered the queue, and the earliest deadline.
    pub(super) arrived: Duration,
    pub(super) deadline: Duration,
    /// The index that was applied at their start.
    pub(super) applied: Index,
    /// Their start by the group's meter, and by the node's.
    pub(super) in_group: Checkpoint,
    pub(super) in_node: Checkpoint,
}

/// A flight that waits for the leader's reply.
#[derive(Clone, Copy)]
struct ForwardedFlight {
    flight: Flight,
    /// The id of its last request.
    request: u64,
    /// The last index of an earlier write of this node.
    after: Index,
}

#[derive(Default)]
pub(super) struct Flights {
    term: Term,
    forwarded: VecDeque<ForwardedFlight>,
    /// The flights in the leader's log, each with its last index.
    appended: VecDeque<(Flight, Index)>,
    /// The sum of the amounts in these two.
    load: Amount,
    /// The forwarded flights that may be lost, so that no write must wait for them, and their writes.
    overdue: VecDeque<ForwardedFlight>,
    overdue_writes: usize,
}

impl Flights {
    pub(super) fn load(&self) -> Amount {
        self.load
    }

    /// Returns the number of writes whose reply is overdue. They aren't part of the load.
    pub(super) fn overdue(&self) -> usize {
        self.overdue_writes
    }

    /// Returns the time at which the oldest flight began.
    pub(super) fn oldest(&self) -> Option<Duration> {
        let appended = self.appended.front().map(|(flight, _)| flight);
        let oldest = appended.or(self.forwarded.front().map(|it| &it.flight))?;
        Some(oldest.in_group.at)
    }

    /// Notes writes that have changed the pipeline from `before` to `after`.
    pub(super) fn push(&mut self, flight: Flight, before: &Pipeline, after: &Pipeline) {
        if after.sent != before.sent {
            self.forwarded.push_back(ForwardedFlight { flight, request: after.sent, after: after.last_own });
        } else if after.last_own != before.last_own {
            self.appended.push_back((flight, after.last_own));
        } else {
            // The driver has refused them.
            return;
        }
        self.load = self.load + flight.amount;
    }

    /// Follows the leader's replies. Forgets the flights whose time would say nothing about the load: those
    /// of another term, and the refused ones. A reply is overdue if its flight began before `lost_before`.
    pub(super) fn follow(&mut self, pipeline: &Pipeline, lost_before: Duration) {
        if pipeline.term != self.term || !pipeline.has_leader() {
            *self = Flights { term: pipeline.term, ..Flights::default() };
        }
        // They were only slow, and their time is the measurement that a slow link needs most.
        while let Some(&answered) = self.overdue.front().filter(|it| it.request <= pipeline.answered) {
            self.overdue.pop_front();
            self.overdue_writes -= answered.flight.amount.writes;
            self.load = self.load + answered.flight.amount;
            self.on_answered(answered, pipeline);
        }
        while let Some(&first) = self.forwarded.front() {
            if first.request <= pipeline.answered {
                self.on_answered(first, pipeline);
            } else if first.flight.in_group.at < lost_before {
                self.load = self.load - first.flight.amount;
                self.overdue_writes += first.flight.amount.writes;
                self.overdue.push_back(first);
            } else {
                break;
            }
            self.forwarded.pop_front();
        }
        // `Amount` saturates, and a load that is left over would hold back writes for the rest of the term.
        debug_assert!(self.oldest().is_some() || self.load == Amount::ZERO, "{:?} has no flight", self.load);
    }

    fn on_answered(&mut self, ForwardedFlight { flight, after, .. }: ForwardedFlight, pipeline: &Pipeline) {
        if pipeline.last_own == after {
            self.load = self.load - flight.amount;
        } else {
            self.appended.push_back((flight, pipeline.last_own));
        }
    }

    /// Returns the oldest flight if it is applied.
    pub(super) fn pop_applied(&mut self, applied: Index) -> Option<Flight> {
        let &(flight, _) = self.appended.front().filter(|(_, last)| *last <= applied)?;
        self.appended.pop_front();
        self.load = self.load - flight.amount;
        Some(flight)
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.forwarded.shrink_to_fit();
        self.appended.shrink_to_fit();
        self.overdue.shrink_to_fit();
    }
}
