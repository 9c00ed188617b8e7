//! Lets the writes of this node's clients wait before the log, where they can still be refused.
//!
//! ```text
//!   caller ──► queue ──► check ──► leader ──► committed ──► applied here
//!                │       └────────────────── in flight ───────────────┘
//!                └──► Overloaded
//! ```
//!
//! Writes leave their group's queue in order. The first one waits only if it would stay in flight for too
//! long: by the group's [meter], or by that of the [whole node](node_limits), which then serves its groups
//! round-robin. Both meters compare with the usual time of a write, which follows from the [round
//! trip](round_trip) and the [fixed time](crate::fixed_time) of syncs and batches. The operator's limit for
//! the node, if there is one, is shared in the same way.
//!
//! No estimate holds back a write while nothing is in flight and the log is applied, so each is corrected.
//! No estimate refuses a write. But a write that has waited until its time ran out shows more than a burst.
//! Further writes then [wait only a part of their time](meter::Meter::sheds), until the overload ends.
//!
//! `admission/DESIGN.md` has the rules, the constants and the known limits on one page.

mod flights;
mod meter;
mod node_limits;
mod refusals;
mod round_trip;
pub(crate) mod share;

use std::collections::VecDeque;
use std::ops::Add;
use std::time::Duration;

use bytes::Bytes;

pub(super) use self::flights::Amount;
use self::flights::{Flight, Flights};
use self::meter::{Ahead, MAX_DELAY, Meter, Times};
use self::node_limits::GroupLoad;
pub(super) use self::node_limits::NodeLimits;
pub(super) use self::refusals::Refusing;
use raft_disk::GroupId;

use self::round_trip::RoundTrip;
use self::share::OVERHEAD;
use crate::driver::Pipeline;
use crate::naive;
use crate::request::attempt::Attempt;
use crate::write::WriteError;

/// The room for urgent writes beyond the group's limit. It holds the renewals of thousands of leases.
const URGENT: Amount = Amount { writes: 4096, bytes: 4 << 20 };
/// The number of flights into which writes are split while others wait. Each has a turn and so a message of
/// its own. The room then returns bit by bit, and the links, disks and machines work at the same time.
const FLIGHTS: usize = 4;
/// The multiple of the [longest plan](Times::longest) after which a write may be lost, or stuck for a reason
/// of its own.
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

/// The reason why a write waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Obstacle {
    /// An earlier write isn't submitted yet or is stuck, or the log has no room.
    Closed,
    Node,
    Group,
}

pub(crate) struct Admission {
    group: GroupId,
    /// The urgent writes, and the others.
    queues: [VecDeque<Queued>; 2],
    bytes: usize,
    /// The admitted writes that aren't submitted yet. Later ones don't overtake them.
    pending: Vec<Attempt>,
    /// Whether they wait for their check, and how many of them form one flight afterwards.
    is_checking: bool,
    flight_size: usize,
    /// Their amount, and the start of the writes that were admitted last.
    admitted: Flight,
    pruned_at: Duration,
    flights: Flights,
    meter: Meter,
    round_trip: RoundTrip,
    /// The times at the last look at the pipeline.
    times: Times,
    /// The entries of all nodes that were applied while the last write was in flight.
    backlog: usize,
    /// The group's part of the node's load.
    part: GroupLoad,
    /// The time of the last look at the pipeline, unless the machine's progress causes the next.
    unwatched_since: Option<Duration>,
    /// Whether the group is among those that wait for the node's room.
    awaits_room: bool,
}

impl Admission {
    pub(super) fn new(group: GroupId) -> Admission {
        Admission {
            group,
            queues: Default::default(),
            bytes: 0,
            pending: Vec::new(),
            is_checking: false,
            flight_size: 0,
            admitted: Flight::default(),
            pruned_at: Duration::ZERO,
            flights: Flights::default(),
            meter: Meter::default(),
            round_trip: RoundTrip::default(),
            times: Times::default(),
            backlog: 0,
            part: GroupLoad::default(),
            unwatched_since: None,
            awaits_room: false,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.queued() + self.pending.len()
    }

    pub(super) fn queued(&self) -> usize {
        self.queues.iter().map(VecDeque::len).sum()
    }

    /// Returns the memory of the queue.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_checking(&self) -> bool {
        self.is_checking
    }

    /// Returns whether a check is in progress, and has not turned out to be slow.
    pub(super) fn awaits_quick_check(&self, now: Duration) -> bool {
        self.is_checking() && now - self.admitted.in_group.at < QUICK_CHECK
    }

    /// Returns whether a write of any group waits for the progress of this group's machine.
    pub(super) fn awaits_machine(&self, limits: &NodeLimits) -> bool {
        self.queued() > 0 || (limits.is_limiting() && self.part.is_busy)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.len() == 0 && !self.part.is_busy && self.part.stuck == 0 && !self.awaits_room
    }

    pub(super) fn push(&mut self, attempt: Attempt, now: Duration) {
        self.bytes += memory(&attempt);
        self.queues[usize::from(!attempt.is_urgent)].push_back(Queued { attempt, arrived: now });
    }

    /// Notes the progress of the writes in flight.
    pub(super) fn observe(&mut self, pipeline: &Pipeline, limits: &mut NodeLimits, now: Duration) {
        self.round_trip.on_echo(pipeline.echo, limits.max_round_trip, now);
        self.flights.follow(pipeline, self.stuck_before(now));
        // Waking up for each batch would cost a thread switch. When in doubt, one batch was enough.
        let end = self.unwatched_since.map_or(now, |since| now.min(since + pipeline.last_batch));
        while let Some(flight) = self.flights.pop_applied(pipeline.applied) {
            let Amount { writes, bytes } = flight.amount;
            let entries = pipeline.applied.since(flight.applied) as usize;
            let work = pipeline.cost_of(entries);
            self.meter.on_finished(writes, bytes, work, flight.in_group, end);
            limits.meter.on_finished(writes, bytes, work, flight.in_node, end);
            let latency = end.saturating_sub(flight.in_group.at);
            self.round_trip.on_finished(latency);
            // A share of a backlog that has made this node lag would make it lag again, once it is idle.
            let lags = self.meter.lags(self.times, now);
            self.backlog = if lags { 0 } else { entries };
            // A slight overload can make all writes late for a long time, before one times out in the queue.
            let waited = flight.in_group.at - flight.arrived;
            if flight.deadline < end && waited > latency {
                self.on_timeout(waited, Duration::ZERO, limits, now);
            }
        }
        let commit = self.round_trip.time() + pipeline.fixed_sync;
        self.times = Times::new(commit, pipeline.fixed_batch, pipeline.cost_of(1), limits.busy_groups());
        self.update_load(limits, now);
        self.meter.advance(!self.part.is_busy, self.times, now);
        limits.advance(self.times, now);
        if self.is_idle() {
            self.backlog = 0;
        }
    }

    /// Returns whether to measure the round trip now, because it may be the reason why a write waits.
    pub(super) fn take_read(&mut self, now: Duration) -> bool {
        // The time of a slow first burst would pass for the round trip, and excuse a flood that follows.
        let is_slow =
            !self.round_trip.is_known() && self.flights.oldest().is_some_and(|at| now - at > MAX_DELAY);
        (self.meter.is_full || self.awaits_room || is_slow) && self.round_trip.take_due(now)
    }

    /// Returns the time before which a write must have begun to count as stuck.
    fn stuck_before(&self, now: Duration) -> Duration {
        now.saturating_sub(self.times.longest * STUCK_FACTOR)
    }

    /// Returns the writes in flight.
    fn load(&self) -> Amount {
        self.flights.load() + self.admitted.amount
    }

    /// Tells the node what is in flight. A group that is stuck leaves the room to the others.
    fn update_load(&mut self, limits: &mut NodeLimits, now: Duration) {
        let load = self.load();
        let oldest = self.flights.oldest().unwrap_or(self.admitted.in_group.at);
        let writes = if oldest < self.stuck_before(now) { 0 } else { load.writes };
        let part = GroupLoad {
            is_busy: load.writes > 0,
            writes,
            stuck: load.writes - writes + self.flights.overdue(),
        };
        limits.on_load(self.part, part);
        self.part = part;
    }

    /// Refuses the writes that have waited too long, and admits those that may begin. Returns the commands
    /// that the applier must check first, for [`on_checked`](Admission::on_checked).
    pub(super) fn admit(
        &mut self,
        pipeline: &Pipeline,
        limits: &mut NodeLimits,
        now: Duration,
    ) -> Option<Vec<Bytes>> {
        let mut admitted = Vec::new();
        let mut sum = Amount::ZERO;
        let mut obstacle = None;
        let mut arrived = now;
        // The urgent queue comes first, so the `obstacle` that remains is that of the ordinary writes.
        for queue in 0..self.queues.len() {
            obstacle = loop {
                let Some(first) = self.queues[queue].pop_front() else { break None };
                let obstacle = self.obstacle(&first.attempt, sum, pipeline, limits, now);
                let error = if self.is_late(&first, limits, now) {
                    limits.refusals.on_refused(first.arrived, now);
                    self.on_timeout(
                        now - first.arrived,
                        first.attempt.deadline.saturating_sub(now),
                        limits,
                        now,
                    );
                    Some(WriteError::Overloaded)
                } else if first.arrived < now && first.attempt.write.answer.is_closed() {
                    // Its caller gave up while it waited. A write that has just arrived is proposed anyway,
                    // because a caller that needs no result drops the receiver at once.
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
                    arrived = first.arrived;
                    // Without a limit, the whole queue is likely to follow.
                    if admitted.is_empty() && !self.meter.is_limiting() && !limits.is_limiting() {
                        admitted.reserve(self.queued() + 1);
                    }
                    admitted.push(first.attempt);
                }
            };
        }
        debug_assert_eq!(self.bytes == 0, self.queued() == 0, "`bytes` is the memory of the queues");
        self.on_stopped(obstacle, !admitted.is_empty(), limits);
        self.prune(limits, now);
        let is_watched = self.queued() > 0 || limits.is_limiting();
        self.unwatched_since = if is_watched { None } else { Some(now) };
        if admitted.is_empty() {
            return None;
        }

        debug_assert!(self.pending.is_empty(), "pending writes are an obstacle to all others");
        limits.refusals.on_admitted(sum.writes, now);
        self.admitted = Flight {
            amount: sum,
            arrived,
            deadline: Duration::MAX,
            applied: pipeline.applied,
            in_group: self.meter.start(now),
            in_node: limits.meter.start(now),
        };
        let unchecked = Vec::from_iter(admitted.iter().filter_map(|it| it.unchecked.clone()));
        let flights = if self.meter.is_limiting() { FLIGHTS } else { 1 };
        (self.pending, self.is_checking) = (admitted, !unchecked.is_empty());
        self.flight_size = sum.writes.div_ceil(flights);
        self.update_load(limits, now);
        self.is_checking.then_some(unchecked)
    }

    /// Returns whether a write has waited too long.
    fn is_late(&self, write: &Queued, limits: &NodeLimits, now: Duration) -> bool {
        let waited = now - write.arrived;
        let left = write.attempt.deadline.saturating_sub(now);
        // A write that has spent its time elsewhere, as in an election, is no sign of an overload.
        if waited.is_zero() || naive::is_on() {
            return false;
        }
        left.is_zero()
            || self.meter.sheds(waited, left)
            || (self.awaits_room && limits.meter.sheds(waited, left))
    }

    /// Begins or prolongs an overload, in which a write with this time `left` has `waited` in vain.
    fn on_timeout(&mut self, waited: Duration, left: Duration, limits: &mut NodeLimits, now: Duration) {
        self.meter.on_timeout(waited, left, now);
        if self.awaits_room {
            limits.meter.on_timeout(waited, left, now);
        }
    }

    /// Returns why a write must wait, if an `admitted` amount begins before it.
    fn obstacle(
        &self,
        attempt: &Attempt,
        admitted: Amount,
        pipeline: &Pipeline,
        limits: &NodeLimits,
        now: Duration,
    ) -> Option<Obstacle> {
        let is_urgent = attempt.is_urgent;
        let load = self.load() + admitted;
        if !self.pending.is_empty() {
            return Some(Obstacle::Closed);
        }
        if naive::is_on() || (is_urgent && load.is_below(URGENT)) {
            return None;
        }
        let load = if is_urgent { load - URGENT } else { load };
        if (pipeline.is_held && !is_urgent) || load.bytes >= pipeline.max_bytes {
            return Some(Obstacle::Closed);
        }
        // A stuck group must not queue for room that it can't use, because the others would wait behind it.
        if !is_urgent && self.part.stuck > 0 && admitted.writes >= limits.room_if_stuck() {
            return Some(Obstacle::Closed);
        }
        let left = attempt.deadline.saturating_sub(now);
        if !is_urgent && admitted.writes >= limits.room(self.group, left, self.times, now) {
            return Some(Obstacle::Node);
        }

        let commands = load.writes.max(pipeline.unapplied() + admitted.writes);
        let ahead = Ahead {
            writes: load.writes,
            // Rounding down lets the backlog shrink, even while all nodes have their shares.
            share: self.backlog.max(pipeline.unapplied()).saturating_sub(1) / pipeline.members.max(1),
            work: if commands == 0 { Duration::ZERO } else { pipeline.cost_of(commands + 1) },
        };
        let fits = self.meter.admits(ahead, left, self.times, now);
        // For an urgent write, `load` is only the excess over `URGENT`. So no estimate holds it back just
        // because a few large writes are in flight.
        if fits || (is_urgent && load.writes == 0) { None } else { Some(Obstacle::Group) }
    }

    /// Notes why the first ordinary write waits, if one does.
    fn on_stopped(&mut self, obstacle: Option<Obstacle>, has_admitted: bool, limits: &mut NodeLimits) {
        match obstacle {
            None => self.meter.is_full = false,
            Some(Obstacle::Group) => self.meter.is_full = true,
            // The group's own limit wasn't tested.
            Some(Obstacle::Closed | Obstacle::Node) => {}
        }
        let wants_room = obstacle == Some(Obstacle::Node);
        if !self.awaits_room && wants_room {
            limits.join(self.group);
            self.awaits_room = true;
        } else if limits.is_next(self.group) && (has_admitted || !wants_room) {
            // The first group keeps its place until it has got room, or no longer waits for the node's.
            debug_assert!(self.awaits_room, "group {} waits without having joined", self.group);
            limits.serve_next(wants_room);
            self.awaits_room = wants_room;
        }
    }

    /// Takes the result for each command of the last check.
    pub(super) fn on_checked(
        &mut self,
        results: Vec<Result<(), WriteError>>,
        limits: &mut NodeLimits,
        now: Duration,
    ) {
        // A missing result would let a command into the log without its check.
        debug_assert_eq!(results.len(), self.pending.iter().filter(|it| it.unchecked.is_some()).count());
        let (mut results, mut passed) = (results.into_iter(), Vec::with_capacity(self.pending.len()));
        for mut attempt in std::mem::take(&mut self.pending) {
            match attempt.unchecked.take().and_then(|_| results.next()) {
                Some(Err(error)) => {
                    self.admitted.amount = self.admitted.amount - amount(&attempt);
                    refuse(attempt, error)
                }
                Some(Ok(())) | None => passed.push(attempt),
            }
        }
        (self.pending, self.is_checking) = (passed, false);
        self.update_load(limits, now);
    }

    /// Returns whether admitted writes only wait for the next turn.
    pub(crate) fn has_flight(&self) -> bool {
        !self.is_checking && !self.pending.is_empty()
    }

    /// Returns the writes to submit in this turn. Call [`on_submitted`](Admission::on_submitted) for them.
    pub(super) fn take_flight(&mut self) -> Option<Vec<Attempt>> {
        if !self.has_flight() {
            return None;
        }
        debug_assert!(self.flight_size > 0, "empty flights would keep the group due forever");
        let rest = self.pending.split_off(self.flight_size.min(self.pending.len()));
        self.admitted.amount = rest.iter().map(amount).fold(Amount::ZERO, Amount::add);
        Some(std::mem::replace(&mut self.pending, rest))
    }

    /// Notes that writes with this earliest `deadline` have changed the pipeline from its first state to the
    /// second.
    pub(super) fn on_submitted(
        &mut self,
        amount: Amount,
        deadline: Duration,
        [before, after]: [&Pipeline; 2],
        limits: &mut NodeLimits,
        now: Duration,
    ) {
        self.flights.push(Flight { amount, deadline, ..self.admitted }, before, after);
        self.update_load(limits, now);
    }

    /// Gives back what a deleted group has held of the node's room.
    pub(super) fn leave(&mut self, limits: &mut NodeLimits) {
        limits.on_load(self.part, GroupLoad::default());
        limits.leave(self.group);
    }

    fn prune(&mut self, limits: &mut NodeLimits, now: Duration) {
        if now - self.pruned_at >= PRUNE_INTERVAL {
            self.pruned_at = now;
            for queue in &mut self.queues {
                queue.retain(|Queued { attempt, arrived }| {
                    let is_gone = attempt.write.answer.is_closed();
                    // A hasty write behind patient ones never gets to the front, where it would be refused.
                    if is_gone && attempt.deadline <= now {
                        limits.refusals.on_refused(*arrived, now);
                    }
                    !is_gone
                });
            }
            self.bytes = self.queues.iter().flatten().map(|it| memory(&it.attempt)).sum();
            self.shrink_to_fit();
        }
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.queues.iter_mut().filter(|queue| queue.is_empty()).for_each(VecDeque::shrink_to_fit);
        self.flights.shrink_to_fit();
    }
}
