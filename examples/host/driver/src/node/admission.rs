//! Lets the writes of this node's clients wait before the log, where they can still be refused.
//!
//! ```text
//!   caller ──► queue ──► check ──► leader ──► committed ──► applied here
//!                │       └────────────────── in flight ───────────────┘
//!                └──► Overloaded
//! ```
//!
//! Writes leave their group's queue in order. The first one waits only if there is evidence that it would be
//! late, or would stay in flight for [too long](Turns::longest_plan):
//!
//! - the group's last writes took long, by its [meter];
//! - those of the whole node did, by a second meter. The groups then take [turns];
//! - or the commands before it will take long, at the machine's recent cost. This also sees a burst at once.
//!
//! None of these holds back a write while nothing is in flight and the log is applied. So each estimate is
//! corrected. No estimate refuses a write. But a write that has waited until its time ran out shows more than
//! a burst. Further writes then [wait only a part of their time](meter::Meter::sheds), until the overload
//! ends.
//!
//! The [round trip of a read](round_trip) tells a slower link from a backlog. The [fixed
//! time](crate::fixed_time) of syncs and batches does so for disks and machines.

mod flights;
mod meter;
mod round_trip;
pub(crate) mod share;
mod turns;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

pub(super) use self::flights::Amount;
use self::flights::{Flight, Flights};
use self::meter::{Meter, max_time};
use self::round_trip::RoundTrip;
use self::share::OVERHEAD;
use self::turns::GroupLoad;
pub(super) use self::turns::Turns;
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
/// The multiple of the [usual limit](max_time) after which a write may be lost, or stuck for a
/// reason of its own.
const STUCK_FACTOR: u32 = 3;
/// The bytes of an entry besides its command.
const HEADER: usize = 32;
/// The time up to which the event loop expects the result of a check soon.
const QUICK_CHECK: Duration = Duration::from_millis(10);
/// The time between two searches of the whole queue for writes without a caller.
const PRUNE_INTERVAL: Duration = Duration::from_secs(1);

struct Queued {
    attempt: Attempt,
    arrived: Duration,
}

fn memory(attempt: &Attempt) -> usize {
    attempt.write.command.len() + OVERHEAD
}

pub(super) fn amount(attempt: &Attempt) -> Amount {
    Amount { writes: 1, bytes: attempt.write.command.len() + HEADER }
}

pub(super) fn refuse(attempt: Attempt, error: WriteError) {
    attempt.write.answer.fail(error);
}

/// The next step for the writes that have left the queue.
pub(super) enum Admitted {
    Submit(Vec<Attempt>),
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

pub(crate) struct Admission {
    group: GroupId,
    /// The urgent writes, and the others.
    queues: [VecDeque<Queued>; 2],
    bytes: usize,
    /// The admitted writes that wait for a check. Later ones don't overtake them.
    checking: Vec<Attempt>,
    /// The writes that were admitted last.
    admitted: Flight,
    pruned_at: Duration,
    flights: Flights,
    meter: Meter,
    round_trip: RoundTrip,
    /// The fixed time at the last look at the pipeline.
    fixed_time: Duration,
    /// The group's part of the node's load.
    part: GroupLoad,
    /// The time of the last look at the pipeline, unless the machine's progress causes the next.
    unwatched_since: Option<Duration>,
    /// Whether the group is among those that wait for the node's room.
    awaits_turn: bool,
}

impl Admission {
    pub(super) fn new(group: GroupId) -> Admission {
        Admission {
            group,
            queues: Default::default(),
            bytes: 0,
            checking: Vec::new(),
            admitted: Flight::default(),
            pruned_at: Duration::ZERO,
            flights: Flights::default(),
            meter: Meter::default(),
            round_trip: RoundTrip::default(),
            fixed_time: Duration::ZERO,
            part: GroupLoad::default(),
            unwatched_since: None,
            awaits_turn: false,
        }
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
        self.is_checking() && now - self.admitted.in_group.at < QUICK_CHECK
    }

    /// Returns whether a write of any group waits for the progress of this group's machine.
    pub(super) fn awaits_machine(&self, turns: &Turns) -> bool {
        self.queued() > 0 || (turns.is_limiting() && self.part.is_busy)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.len() == 0 && !self.part.is_busy && !self.awaits_turn
    }

    pub(super) fn push(&mut self, attempt: Attempt, now: Duration) {
        self.bytes += memory(&attempt);
        self.queues[usize::from(!attempt.is_urgent)].push_back(Queued { attempt, arrived: now });
    }

    /// Notes the progress of the writes in flight.
    pub(super) fn observe(&mut self, pipeline: &Pipeline, turns: &mut Turns, now: Duration) {
        self.follow_delays(pipeline, turns, now);
        self.flights.follow(pipeline, self.stuck_before(turns, now));
        // Waking up for each batch would cost a thread switch. When in doubt, one batch was enough.
        let end = self.unwatched_since.map_or(now, |since| now.min(since + pipeline.last_batch));
        while let Some(flight) = self.flights.pop_applied(pipeline.applied) {
            // A base that includes a backlog would allow for a longer backlog, and so on.
            let was_alone = flight.began_alone && !pipeline.waits_on_leader();
            self.meter.on_finished(flight.amount.writes, flight.in_group, was_alone, end);
            turns.meter.on_finished(flight.amount.writes, flight.in_node, was_alone, end);
            let latency = end.saturating_sub(flight.in_group.at);
            self.round_trip.on_finished(latency);
            turns.round_trip = turns.round_trip.min(latency);
            // A slight overload can make all writes late for a long time, before one times out in the queue.
            let waited = flight.in_group.at - flight.arrived;
            if flight.deadline < end && waited > latency {
                self.on_timeout(waited, turns, now);
            }
        }
        self.update_load(turns, now);
        self.meter.advance(!self.part.is_busy, now);
        turns.advance(now);
    }

    /// Notes the times that fewer writes in flight wouldn't save.
    fn follow_delays(&mut self, pipeline: &Pipeline, turns: &mut Turns, now: Duration) {
        self.fixed_time = pipeline.fixed_sync + pipeline.fixed_batch;
        // The entries of other nodes are assumed to be as large as this node's.
        let size = self.admitted.amount.bytes / self.admitted.amount.writes.max(1);
        let bytes = size.saturating_mul(pipeline.last.since(pipeline.commit) as usize).max(turns.bytes());
        if self.round_trip.on_echo(pipeline.echo, bytes, turns.max_round_trip, now) {
            turns.round_trip = self.round_trip.time();
        }
    }

    /// Returns whether to measure the round trip now, because it may be the reason why a write waits.
    pub(super) fn take_read(&mut self, turns: &Turns, now: Duration) -> bool {
        (self.meter.is_full || turns.is_next(self.group)) && self.round_trip.take_due(now)
    }

    /// Returns the least time of a write, by the evidence that needs no write to be alone.
    fn delay(&self, turns: &Turns) -> Duration {
        self.round_trip.time().max(turns.round_trip) + self.fixed_time
    }

    /// Returns the time of a write without a backlog. A group of a busy node has few chances to measure it.
    fn base(&self, turns: &Turns) -> Duration {
        self.meter.base().max(turns.meter.base()).max(self.delay(turns))
    }

    /// Returns the time before which a write must have begun to count as stuck.
    fn stuck_before(&self, turns: &Turns, now: Duration) -> Duration {
        now.saturating_sub(max_time(self.base(turns)) * STUCK_FACTOR)
    }

    /// Returns the writes in flight.
    fn load(&self) -> Amount {
        if self.is_checking() { self.flights.load() + self.admitted.amount } else { self.flights.load() }
    }

    /// Tells the node what is in flight. A group that is stuck leaves the room to the others.
    fn update_load(&mut self, turns: &mut Turns, now: Duration) {
        let load = self.load();
        let oldest = self.flights.oldest().unwrap_or(self.admitted.in_group.at);
        let is_stuck = oldest < self.stuck_before(turns, now);
        let part = GroupLoad {
            is_busy: load.writes > 0,
            writes: if is_stuck { 0 } else { load.writes },
            bytes: load.bytes,
        };
        turns.on_load(self.part, part);
        self.part = part;
    }

    /// Refuses the writes that have waited too long, and returns those that may begin.
    pub(super) fn admit(
        &mut self,
        pipeline: &Pipeline,
        turns: &mut Turns,
        now: Duration,
    ) -> Option<Admitted> {
        let mut admitted = Vec::new();
        let mut sum = Amount::ZERO;
        let mut obstacle = None;
        let (mut arrived, mut deadline) = (now, now);
        for queue in 0..self.queues.len() {
            obstacle = loop {
                let Some(first) = self.queues[queue].pop_front() else { break None };
                let obstacle = self.obstacle(&first.attempt, sum, pipeline, turns, now);
                let error = if self.is_late(&first, turns, now) {
                    turns.on_refused(first.arrived, now);
                    self.on_timeout(now - first.arrived, turns, now);
                    Some(WriteError::Overloaded)
                } else if first.arrived < now && first.attempt.write.answer.is_closed() {
                    Some(WriteError::Overloaded)
                } else {
                    pipeline.refusal(&first.attempt)
                };
                if error.is_none() && obstacle.is_some() {
                    self.queues[queue].push_front(first);
                    break obstacle;
                }
                self.bytes -= memory(&first.attempt);
                if let Some(error) = error {
                    refuse(first.attempt, error);
                } else {
                    sum = sum + amount(&first.attempt);
                    (arrived, deadline) = (first.arrived, first.attempt.deadline);
                    if admitted.is_empty() && !self.meter.is_limiting() && !turns.is_limiting() {
                        admitted.reserve(self.queued() + 1);
                    }
                    admitted.push(first.attempt);
                }
            };
        }
        self.on_stopped(obstacle, !admitted.is_empty(), turns);
        self.prune(now);
        let is_watched = self.queued() > 0 || turns.is_limiting();
        self.unwatched_since = if is_watched { None } else { Some(now) };
        if admitted.is_empty() {
            return None;
        }

        turns.on_admitted(now);
        // However much the nodes hold back, each may have one write in the log.
        let has_backlog = pipeline.unapplied() >= pipeline.members || pipeline.waits_on_leader();
        self.admitted = Flight {
            amount: sum,
            arrived,
            deadline,
            began_alone: turns.is_idle() && sum.writes == 1 && !has_backlog,
            in_group: self.meter.start(now),
            in_node: turns.meter.start(now),
        };
        let unchecked = Vec::from_iter(admitted.iter().filter_map(|it| it.unchecked.clone()));
        if unchecked.is_empty() {
            return Some(Admitted::Submit(admitted));
        }
        self.checking = admitted;
        self.update_load(turns, now);
        Some(Admitted::Check(unchecked))
    }

    /// Returns whether a write has waited too long.
    fn is_late(&self, write: &Queued, turns: &Turns, now: Duration) -> bool {
        let waited = now - write.arrived;
        let left = write.attempt.deadline.saturating_sub(now);
        if waited.is_zero() || naive::is_on() {
            return false;
        }
        left.is_zero()
            || self.meter.sheds(waited, left)
            || (self.awaits_turn && turns.meter.sheds(waited, left))
    }

    /// Begins or prolongs an overload, in which a write has `waited` this long in vain.
    fn on_timeout(&mut self, waited: Duration, turns: &mut Turns, now: Duration) {
        self.meter.on_timeout(waited, now);
        if self.awaits_turn {
            turns.meter.on_timeout(waited, now);
        }
    }

    /// Returns why a write must wait, if an `admitted` amount begins before it.
    fn obstacle(
        &self,
        attempt: &Attempt,
        admitted: Amount,
        pipeline: &Pipeline,
        turns: &Turns,
        now: Duration,
    ) -> Option<Obstacle> {
        let is_urgent = attempt.is_urgent;
        let load = self.load() + admitted;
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
        let left = attempt.deadline.saturating_sub(now);
        let batch = pipeline.fixed_batch;
        if !is_urgent && admitted.writes >= turns.room(self.group, left, self.delay(turns), batch, now) {
            return Some(Obstacle::Node);
        }

        // The base may be from a time when commands were cheaper.
        let base = self.base(turns).max(pipeline.cost_of(1));
        let longest = turns.longest_plan(base, batch);
        let ahead = load.writes.max(pipeline.unapplied() + admitted.writes);
        // Each node may fill its share of the backlog, or the leader, which sees room first, would take all.
        let has_share = pipeline.cost_of(ahead.min(load.writes * pipeline.members)) <= longest;
        let is_in_time = ahead == 0 || pipeline.cost_of(ahead + 1) <= self.meter.allowance(left);
        // The rate counts only this node's writes. So a small part of the backlog would stay small, and the
        // newer writes of other nodes would overtake those that wait here.
        let backlog = pipeline.unapplied().saturating_add(pipeline.before_log);
        let is_below_share = (load.writes + 1) * pipeline.members <= backlog;
        let has_room = load.writes < self.meter.limit(left, base, longest, now)
            || (is_below_share && self.meter.grants_share(left, longest, now));
        let fits = has_share && is_in_time && has_room;
        if fits || (is_urgent && load.writes == 0) { None } else { Some(Obstacle::Group) }
    }

    /// Notes why the first ordinary write waits, if one does.
    fn on_stopped(&mut self, obstacle: Option<Obstacle>, has_admitted: bool, turns: &mut Turns) {
        match obstacle {
            None => self.meter.is_full = false,
            Some(Obstacle::Group) => self.meter.is_full = true,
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
        now: Duration,
    ) -> Vec<Attempt> {
        let (mut results, mut passed) = (results.into_iter(), Vec::with_capacity(self.checking.len()));
        for mut attempt in std::mem::take(&mut self.checking) {
            match attempt.unchecked.take().and_then(|_| results.next()) {
                Some(Err(error)) => refuse(attempt, error),
                Some(Ok(())) | None => passed.push(attempt),
            }
        }
        self.update_load(turns, now);
        passed
    }

    /// Returns how many of so many admitted writes form one flight.
    pub(super) fn flight_size(&self, writes: usize) -> usize {
        if self.meter.is_limiting() { writes.div_ceil(FLIGHTS) } else { writes }
    }

    /// Notes that admitted writes have changed the pipeline from its first state to the second.
    pub(super) fn on_submitted(
        &mut self,
        amount: Amount,
        [before, after]: [&Pipeline; 2],
        turns: &mut Turns,
        now: Duration,
    ) {
        self.flights.push(Flight { amount, ..self.admitted }, before, after);
        self.update_load(turns, now);
    }

    /// Gives back what a deleted group has held of the node's room.
    pub(super) fn leave(&mut self, turns: &mut Turns) {
        turns.on_load(self.part, GroupLoad::default());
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
