//! Lets the writes of this node's clients wait before the log, where they can still be refused.
//!
//! ```text
//!   caller ──► queue ──► check ──► leader ──► committed ──► applied here
//!                │       └────────────────── in flight ───────────────┘
//!                └──► Overloaded
//! ```
//!
//! Writes leave their group's queue in order. The first one waits only if there is evidence that it would be
//! late, or would stay in flight for [too long](meter::max_time):
//!
//! - the group's last writes took long, by its [meter];
//! - those of the whole node did, by a second meter. The groups then take [turns];
//! - or the commands before it will take long, at the machine's recent cost. This also sees a burst at once.
//!
//! None of these holds back a write while nothing is in flight and the log is applied. So each estimate is
//! corrected. A write is refused once its time has run out. That shows more than a burst, so further writes
//! then [wait only a part of their time](meter::Meter::sheds), until the overload ends.

mod flights;
mod meter;
mod turns;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use self::flights::Flights;
pub(super) use self::meter::Amount;
pub(super) use self::turns::Turns;
use super::share::OVERHEAD;
use crate::disk::GroupId;
use crate::driver::Pipeline;
use crate::naive;
use crate::request::attempt::Attempt;
use crate::request::write::WriteError;

/// The room for urgent writes beyond the group's limit. It holds the renewals of thousands of leases.
const URGENT: Amount = Amount { writes: 4096, bytes: 4 << 20 };
/// The number of flights into which writes are split while others wait. The room then returns bit by bit, and
/// the links, disks and machines work at the same time.
const FLIGHTS: usize = 4;
/// The bytes of an entry besides its command.
const HEADER: usize = 32;
/// The time up to which the event loop expects the result of a check soon.
const QUICK_CHECK: Duration = Duration::from_millis(10);
/// The time between two searches of the whole queue for writes without a caller.
const PRUNE_INTERVAL: Duration = Duration::from_secs(1);

struct Queued<T> {
    attempt: Attempt<T>,
    arrived: Duration,
}

fn memory<T>(attempt: &Attempt<T>) -> usize {
    attempt.write.command.len() + OVERHEAD
}

pub(super) fn amount<T>(attempt: &Attempt<T>) -> Amount {
    Amount { writes: 1, bytes: attempt.write.command.len() + HEADER }
}

pub(super) fn refuse<T>(attempt: Attempt<T>, error: WriteError) {
    let _ = attempt.write.answer.send(Err(error));
}

/// The next step for the writes that have left the queue.
pub(super) enum Admitted<T> {
    Submit(Vec<Attempt<T>>),
    /// Have the applier check these commands, and call [`Admission::on_checked`].
    Check(Vec<Bytes>),
}

/// The reason why a write waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Obstacle {
    /// An earlier write is being checked, or the log has no room.
    Closed,
    Node,
    Group,
}

pub(super) struct Admission<T> {
    group: GroupId,
    /// The urgent writes, and the others.
    queues: [VecDeque<Queued<T>>; 2],
    bytes: usize,
    /// The admitted writes that wait for a check. Later ones don't overtake them.
    checking: Vec<Attempt<T>>,
    /// The time at which writes were last admitted, and whether that was a single one without a backlog.
    admitted_at: Duration,
    was_alone: bool,
    pruned_at: Duration,
    flights: Flights,
    /// Whether the group is among those that wait for the node's room.
    awaits_turn: bool,
}

impl<T> Admission<T> {
    pub(super) fn new(group: GroupId) -> Admission<T> {
        let (queues, bytes, checking, admitted_at, was_alone, pruned_at, flights, awaits_turn) =
            Default::default();
        Admission { group, queues, bytes, checking, admitted_at, was_alone, pruned_at, flights, awaits_turn }
    }

    pub(super) fn len(&self) -> usize {
        self.queued() + self.checking.len()
    }

    pub(super) fn queued(&self) -> usize {
        self.queues.iter().map(VecDeque::len).sum()
    }

    /// Returns the memory of the queue.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_checking(&self) -> bool {
        !self.checking.is_empty()
    }

    /// Returns whether a check is in progress, and has not turned out to be slow.
    pub(super) fn awaits_quick_check(&self, now: Duration) -> bool {
        self.is_checking() && now - self.admitted_at < QUICK_CHECK
    }

    /// Returns whether a write of any group waits for the progress of this group's machine.
    pub(super) fn awaits_machine(&self, turns: &Turns) -> bool {
        self.queued() > 0 || (turns.is_limiting() && !self.flights.is_empty())
    }

    pub(super) fn is_idle(&self) -> bool {
        self.len() == 0 && self.flights.is_empty() && !self.awaits_turn
    }

    pub(super) fn push(&mut self, attempt: Attempt<T>, now: Duration) {
        self.bytes += memory(&attempt);
        self.queues[usize::from(!attempt.is_urgent)].push_back(Queued { attempt, arrived: now });
    }

    /// Notes the progress of the writes in flight.
    pub(super) fn observe(&mut self, pipeline: &Pipeline, turns: &mut Turns, now: Duration) {
        self.flights.observe(pipeline, turns, now);
        self.flights.meter.review_overload(now);
        turns.meter.review_overload(now);
        turns.meter.set_aside_lost(now);
    }

    /// Refuses the writes that have waited too long, and returns those that may begin.
    pub(super) fn admit(
        &mut self,
        pipeline: &Pipeline,
        turns: &mut Turns,
        now: Duration,
    ) -> Option<Admitted<T>> {
        let (mut admitted, mut sum, mut obstacle) = (Vec::new(), Amount::default(), None);
        for queue in 0..self.queues.len() {
            obstacle = None;
            while let Some(first) = self.queues[queue].front() {
                let (waited, left) = (now - first.arrived, first.attempt.deadline.saturating_sub(now));
                // At the end of a burst, no later write could use the room that caution would save.
                let is_last_chance = self.queues[queue].back().is_some_and(|last| now - last.arrived > left);
                let error = if self.is_late(waited, left, is_last_chance, turns) {
                    self.on_late(first.arrived, turns, now);
                    Some(WriteError::Overloaded)
                } else if !waited.is_zero() && first.attempt.write.answer.is_closed() {
                    Some(WriteError::Overloaded)
                } else {
                    pipeline.refusal(&first.attempt)
                };
                if error.is_none() {
                    let left = if is_last_chance { 2 * left } else { left };
                    obstacle = self.obstacle(queue == 0, left, sum, pipeline, turns, now);
                }
                let Some(Queued { attempt, .. }) =
                    obstacle.is_none().then(|| self.queues[queue].pop_front()).flatten()
                else {
                    break;
                };
                self.bytes -= memory(&attempt);
                if let Some(error) = error {
                    refuse(attempt, error);
                } else {
                    sum = sum + amount(&attempt);
                    admitted.push(attempt);
                }
            }
        }
        self.on_stopped(obstacle, !admitted.is_empty(), turns);
        self.prune(now);
        self.flights.set_watched(self.queued() > 0 || turns.is_limiting(), now);
        if admitted.is_empty() {
            return None;
        }
        turns.on_admitted();
        self.admitted_at = now;
        self.was_alone = admitted.len() == 1 && Flights::is_clear(pipeline, turns);
        let unchecked = Vec::from_iter(admitted.iter().filter_map(|it| it.unchecked.clone()));
        if unchecked.is_empty() {
            return Some(Admitted::Submit(admitted));
        }
        self.checking = admitted;
        self.flights.begin_check(sum, turns, now);
        Some(Admitted::Check(unchecked))
    }

    /// Returns whether a write has waited until it can't finish, or for its share under overload.
    fn is_late(&self, waited: Duration, left: Duration, is_last_chance: bool, turns: &Turns) -> bool {
        if waited.is_zero() || naive::is_on() {
            return false;
        }
        // The last write that was alone may have been a slow one, so either meter can vouch for less.
        let quickest = self.flights.meter.base().min(turns.meter.base());
        let is_shed =
            self.flights.meter.sheds(waited, left) || (self.awaits_turn && turns.meter.sheds(waited, left));
        let needed = if is_last_chance { quickest } else { meter::max_time(quickest) };
        is_shed || (left <= needed && meter::has_waited_most(waited, left))
    }

    fn on_late(&mut self, arrived: Duration, turns: &mut Turns, now: Duration) {
        turns.on_refused(arrived, now);
        self.flights.meter.on_refused(now - arrived, now);
        if self.awaits_turn {
            turns.meter.on_refused(now - arrived, now);
        }
    }

    /// Returns why a write with this time `left` must wait, if an `admitted` amount begins before it.
    fn obstacle(
        &self,
        is_urgent: bool,
        left: Duration,
        admitted: Amount,
        pipeline: &Pipeline,
        turns: &Turns,
        now: Duration,
    ) -> Option<Obstacle> {
        // The base may be from a time when commands were cheaper.
        let (meter, base) = (&self.flights.meter, self.flights.base(turns).max(pipeline.cost_of(1)));
        let load = meter.load() + admitted;
        if self.is_checking() {
            return Some(Obstacle::Closed);
        }
        if naive::is_on() || (is_urgent && load.is_below(URGENT)) {
            return None;
        }
        let load = if is_urgent { load - URGENT } else { load };
        if (pipeline.is_held && !is_urgent) || load.bytes >= pipeline.max_bytes {
            return Some(Obstacle::Closed);
        }
        if !is_urgent && !admitted.is_below(turns.room(self.group, left, now)) {
            return Some(Obstacle::Node);
        }
        let work = |commands: usize| base.saturating_add(pipeline.cost_of(commands));
        let before = load.writes.max(pipeline.unapplied() + admitted.writes);
        // Each node may fill its share of the backlog, or the leader, which sees room first, would take all.
        let fits_machine = work(before.min(load.writes * pipeline.voters)) <= meter::max_time(base)
            && work(before) <= meter.allowance(left, base).max(base);
        let fits = load.is_below(meter.limit(left, base, now)) && fits_machine;
        (!fits && (!is_urgent || load.writes > 0)).then_some(Obstacle::Group)
    }

    /// Notes why the first ordinary write waits, if one does.
    fn on_stopped(&mut self, obstacle: Option<Obstacle>, has_admitted: bool, turns: &mut Turns) {
        match obstacle {
            None => self.flights.meter.set_waiters(false),
            Some(Obstacle::Group) => self.flights.meter.set_waiters(true),
            Some(Obstacle::Closed | Obstacle::Node) => {}
        }
        let wants_room = obstacle == Some(Obstacle::Node);
        if !self.awaits_turn && wants_room {
            turns.join(self.group);
            self.awaits_turn = true;
        } else if turns.is_next(self.group) && (has_admitted || !wants_room) {
            turns.end_turn(wants_room);
            self.awaits_turn = wants_room;
        }
    }

    /// Takes the result for each command of the last check. Returns the writes to submit.
    pub(super) fn on_checked(
        &mut self,
        results: Vec<Result<(), WriteError>>,
        turns: &mut Turns,
    ) -> Vec<Attempt<T>> {
        self.flights.end_check(turns);
        let (mut results, mut passed) = (results.into_iter(), Vec::with_capacity(self.checking.len()));
        for mut attempt in std::mem::take(&mut self.checking) {
            match attempt.unchecked.take().and_then(|_| results.next()) {
                Some(Err(error)) => refuse(attempt, error),
                Some(Ok(())) | None => passed.push(attempt),
            }
        }
        passed
    }

    /// Returns how many of so many admitted writes form one flight.
    pub(super) fn flight_size(&self, writes: usize) -> usize {
        if self.flights.meter.is_limiting() { writes.div_ceil(FLIGHTS) } else { writes }
    }

    /// Notes that admitted writes have changed the pipeline from its first state to the second.
    pub(super) fn on_submitted(&mut self, amount: Amount, pipelines: [&Pipeline; 2], turns: &mut Turns) {
        self.flights.begin(amount, (self.admitted_at, self.was_alone), pipelines, turns);
    }

    /// Gives back what a deleted group has held of the node's room.
    pub(super) fn leave(&mut self, turns: &mut Turns) {
        self.flights.clear(turns);
        turns.leave(self.group);
    }

    fn prune(&mut self, now: Duration) {
        if now - self.pruned_at >= PRUNE_INTERVAL {
            self.pruned_at = now;
            self.queues.iter_mut().for_each(|queue| queue.retain(|it| !it.attempt.write.answer.is_closed()));
            self.bytes = self.queues.iter().flatten().map(|it| memory(&it.attempt)).sum();
            self.shrink_to_fit();
        }
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.queues.iter_mut().filter(|queue| queue.is_empty()).for_each(VecDeque::shrink_to_fit);
        self.flights.shrink_to_fit();
    }
}
