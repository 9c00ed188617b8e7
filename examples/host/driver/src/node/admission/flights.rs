//! Follows the admitted writes of a group until they are applied here, and tells both meters.

use std::collections::VecDeque;
use std::time::Duration;

use raft_proto::{Index, Term};

use super::meter::{Amount, Flight, Meter, is_lost};
use super::turns::Turns;
use crate::driver::Pipeline;

/// A flight that waits for the leader's reply.
struct Forwarded {
    number: u64,
    began: Duration,
    /// The id of its last request.
    request: u64,
    /// The last index of an earlier write of this node.
    after: Index,
}

#[derive(Default)]
pub(super) struct Flights {
    pub(super) meter: Meter,
    term: Term,
    /// The time of the last look at the pipeline, unless the machine's progress causes the next.
    unwatched_since: Option<Duration>,
    /// The number of the flight that is being checked. It takes up the node's room, and nothing of its group
    /// follows it.
    checked: Option<u64>,
    forwarded: VecDeque<Forwarded>,
    /// The number and the last index of each flight that is in the leader's log.
    appended: VecDeque<(u64, Index)>,
}

impl Flights {
    pub(super) fn is_empty(&self) -> bool {
        self.checked.is_none() && self.forwarded.is_empty() && self.appended.is_empty()
    }

    /// Returns the time of a write without a backlog. A group of a busy node has few chances to measure it.
    pub(super) fn base(&self, turns: &Turns) -> Duration {
        self.meter.base().max(turns.meter.base())
    }

    /// Returns whether a write that begins now has no backlog before it. However much the nodes hold back,
    /// each may have one write in the log.
    pub(super) fn is_clear(pipeline: &Pipeline, turns: &Turns) -> bool {
        turns.busy_groups == 0 && pipeline.unapplied() < pipeline.voters
    }

    pub(super) fn begin_check(&mut self, amount: Amount, turns: &mut Turns, now: Duration) {
        turns.last_flight += 1;
        turns.busy_groups += usize::from(self.is_empty());
        turns.meter.begin(Flight { number: turns.last_flight, amount, began: now, is_alone: false });
        self.checked = Some(turns.last_flight);
    }

    pub(super) fn end_check(&mut self, turns: &mut Turns) {
        if let Some(number) = self.checked.take() {
            turns.meter.forget(number);
            turns.busy_groups -= usize::from(self.is_empty());
            turns.on_changed();
        }
    }

    /// Notes writes that have changed the pipeline from `before` to `after`.
    pub(super) fn begin(
        &mut self,
        amount: Amount,
        (began, is_alone): (Duration, bool),
        [before, after]: [&Pipeline; 2],
        turns: &mut Turns,
    ) {
        let (number, was_empty) = (turns.last_flight + 1, self.is_empty());
        if after.sent != before.sent {
            self.forwarded.push_back(Forwarded { number, began, request: after.sent, after: after.last_own });
        } else if after.last_own != before.last_own {
            self.appended.push_back((number, after.last_own));
        } else {
            return;
        }
        let flight = Flight { number, amount, began, is_alone };
        self.meter.begin(flight);
        turns.meter.begin(flight);
        turns.last_flight = number;
        turns.busy_groups += usize::from(was_empty);
    }

    /// Notes the flights that have ended.
    pub(super) fn observe(&mut self, pipeline: &Pipeline, turns: &mut Turns, now: Duration) {
        if pipeline.term != self.term || !pipeline.has_leader() {
            self.term = pipeline.term;
            return self.clear(turns);
        }
        let (count, base) = (self.forwarded.len() + self.appended.len(), self.base(turns));
        while let Some(&Forwarded { number, began, request, after }) = self.forwarded.front() {
            let is_answered = request <= pipeline.answered;
            if is_answered && pipeline.last_own != after {
                self.appended.push_back((number, pipeline.last_own));
            } else if is_answered || is_lost(began, base, now) {
                self.forget(number, turns);
            } else {
                break;
            }
            self.forwarded.pop_front();
        }
        // Waking up for each batch would cost a thread switch. When in doubt, one batch was enough.
        let end = self.unwatched_since.map_or(now, |since| now.min(since + pipeline.last_batch));
        while let Some(&(number, _)) = self.appended.front().filter(|(_, last)| *last <= pipeline.applied) {
            self.appended.pop_front();
            self.meter.finish(number, end);
            turns.meter.finish(number, end);
        }
        if self.forwarded.len() + self.appended.len() < count {
            turns.busy_groups -= usize::from(self.is_empty());
            turns.on_changed();
        }
    }

    /// Notes whether the machine's progress will cause the next look at the pipeline.
    pub(super) fn set_watched(&mut self, is_watched: bool, now: Duration) {
        self.unwatched_since = (!is_watched).then_some(now);
    }

    /// Stops counting all flights.
    pub(super) fn clear(&mut self, turns: &mut Turns) {
        self.end_check(turns);
        if self.is_empty() {
            return;
        }
        let appended = std::mem::take(&mut self.appended).into_iter().map(|(number, _)| number);
        for number in appended.chain(std::mem::take(&mut self.forwarded).into_iter().map(|it| it.number)) {
            self.forget(number, turns);
        }
        turns.busy_groups -= 1;
        turns.on_changed();
    }

    fn forget(&mut self, number: u64, turns: &mut Turns) {
        self.meter.forget(number);
        turns.meter.forget(number);
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.meter.shrink_to_fit();
        self.forwarded.shrink_to_fit();
        self.appended.shrink_to_fit();
    }
}
