//! Limits this node's writes in flight to about a second of work.
//!
//! The disk and the links need time for each byte, and the state machine for each command. So one limit
//! counts the bytes until their commit, and another the writes until they are applied here. Each follows the
//! time that its stage takes. That time includes the work of other nodes and groups, which therefore share a
//! bottleneck without a message.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use raft_proto::{Index, Term};

use crate::driver::Pipeline;

/// The time from a commit until the write is applied. A linearizable read waits as long.
const APPLY_TARGET: Duration = Duration::from_millis(800);
/// The time until a commit. It leaves room for long links and slow syncs, which a smaller window wouldn't
/// cure.
const COMMIT_TARGET: Duration = Duration::from_millis(1200);
/// The machine's time that the writes of one node may take. This acts before the first of them is late.
const OWN_WORK: Duration = Duration::from_millis(300);
/// The limits without recent measurements.
const INITIAL: Amount = Amount { writes: 64, bytes: 256 << 10 };
/// The time to a commit for which that many writes are allowed, because a longer link delays each
/// measurement.
const INITIAL_PER: Duration = Duration::from_millis(5);
/// The writes before the first measurement, when the machine may be slow and all nodes begin at once.
const FIRST_WRITES: usize = 24;
/// Each measurement adds this, which evens out the shares of the nodes and groups.
const INCREASE: Amount = Amount { writes: 1, bytes: 8 << 10 };
/// How many times larger a limit may be than the load that was measured.
const GROWTH: usize = 4;
/// The least number of flights in a full window.
const FLIGHTS: usize = 8;
/// The age at which a measurement is outdated, and a write in flight counts as lost.
const MEMORY: Duration = Duration::from_secs(10);
/// The bytes of an entry besides its command.
const HEADER: usize = 32;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Amount {
    pub(super) writes: usize,
    pub(super) bytes: usize,
}

impl Amount {
    pub(crate) fn add(&mut self, command: &Bytes) {
        self.writes += 1;
        self.bytes += command.len() + HEADER;
    }

    pub(super) fn is_below(self, limit: Amount) -> bool {
        self.writes < limit.writes && self.bytes < limit.bytes
    }
}

/// A limit, and the time of the last measurement that has needed it.
#[derive(Default)]
struct Limit(Option<(usize, Duration)>);

impl Limit {
    fn get(&self, initial: usize) -> usize {
        self.0.map_or(initial, |(limit, _)| limit)
    }

    /// Notes that the target allows for `ratio` times a `load`.
    fn measure(&mut self, load: usize, ratio: f64, (initial, increase): (usize, usize), now: Duration) {
        let fitting = ((load as f64 * ratio) as usize).saturating_add(increase);
        let new = fitting.min(load.saturating_mul(GROWTH).max(initial));
        if ratio < 1.0 || new >= self.get(initial) {
            self.0 = Some((new, now));
        } else if let Some((_, at)) = self.0.as_mut().filter(|(limit, _)| load >= *limit / GROWTH) {
            *at = now;
        }
    }

    fn expire(&mut self, now: Duration) {
        self.0.take_if(|(_, at)| now - *at > MEMORY);
    }
}

/// Writes that were submitted together.
struct Flight {
    amount: Amount,
    /// The amount in flight at its start, with its own.
    load: Amount,
    began: Duration,
    /// The time for which that load had been on its way to the next commit by then.
    head_start: Duration,
    appended: Duration,
    committed: Duration,
    /// The id of its last request to the leader.
    request: u64,
    /// The index of its last entry. Until the leader's reply, that of an earlier write.
    last: Index,
}

#[derive(Default)]
pub(crate) struct Window {
    term: Term,
    /// The flights that wait for the leader's reply, for their commit, and for the machine.
    forwarded: VecDeque<Flight>,
    appended: VecDeque<Flight>,
    committed: VecDeque<Flight>,
    load: Amount,
    /// The time of the last commit, or at which the window last had no uncommitted write.
    moved_at: Duration,
    writes: Limit,
    bytes: Limit,
    /// The shortest time until a commit in this term.
    round_trip: Option<Duration>,
    /// The whole time of the last flight, unless none has followed it.
    last_latency: Duration,
}

impl Window {
    pub(super) fn is_empty(&self) -> bool {
        self.load.writes == 0
    }

    /// Notes writes that have changed the pipeline from `before` to `after`.
    pub(crate) fn on_submitted(
        &mut self,
        amount: Amount,
        before: &Pipeline,
        after: &Pipeline,
        now: Duration,
    ) {
        let flights = match after {
            _ if after.sent != before.sent => &mut self.forwarded,
            _ if after.last_own != before.last_own => &mut self.appended,
            _ => return,
        };
        if self.load.bytes == 0 {
            self.moved_at = now;
        }
        self.load =
            Amount { writes: self.load.writes + amount.writes, bytes: self.load.bytes + amount.bytes };
        let (load, request, last) = (self.load, after.sent, after.last_own);
        flights.push_back(Flight {
            amount,
            load,
            began: now,
            head_start: now - self.moved_at,
            appended: now,
            committed: now,
            request,
            last,
        });
    }

    /// Follows the flights, and adjusts the limits.
    pub(crate) fn observe(&mut self, pipeline: &Pipeline, now: Duration) {
        if pipeline.term != self.term {
            *self = Window { term: pipeline.term, ..Window::default() };
        }
        if self.is_empty() {
            self.last_latency = Duration::ZERO;
        }
        self.writes.expire(now);
        self.bytes.expire(now);
        let next = |flights: &mut VecDeque<Flight>, is_done: &dyn Fn(&Flight) -> bool| {
            flights.front().filter(|it| is_done(it) || now - it.began > MEMORY)?;
            flights.pop_front()
        };
        while let Some(flight) = next(&mut self.forwarded, &|it| it.request <= pipeline.answered) {
            if pipeline.last_own == flight.last {
                // A refusal says nothing about the capacity.
                self.load.writes -= flight.amount.writes;
                self.load.bytes -= flight.amount.bytes;
            } else {
                self.appended.push_back(Flight { last: pipeline.last_own, appended: now, ..flight });
            }
        }
        while let Some(flight) = next(&mut self.appended, &|it| it.last <= pipeline.commit) {
            let took = now - flight.began;
            let ratio = COMMIT_TARGET.div_duration_f64(flight.head_start + took);
            self.moved_at = now;
            self.bytes.measure(flight.load.bytes, ratio, (INITIAL.bytes, INCREASE.bytes), now);
            self.load.bytes -= flight.amount.bytes;
            self.committed.push_back(Flight { committed: now, ..flight });
        }
        while let Some(flight) = next(&mut self.committed, &|it| it.last <= pipeline.applied) {
            self.last_latency = now - flight.began;
            let took = flight.committed - flight.began;
            // Otherwise the leader's checks may have taken most of that time.
            if self.round_trip.is_some()
                || flight.load.writes == 1
                || pipeline.cost.mul_f64(flight.load.writes as f64) <= took / 8
            {
                self.round_trip = Some(self.round_trip.unwrap_or(COMMIT_TARGET / 2).min(took));
            }
            let ratio = (took + APPLY_TARGET).div_duration_f64(self.last_latency);
            // The leader's checks delay its reply.
            let ratio = ratio.min(COMMIT_TARGET.div_duration_f64(flight.appended - flight.began));
            self.writes.measure(flight.load.writes, ratio, (self.initial_writes(), INCREASE.writes), now);
            self.load.writes -= flight.amount.writes;
        }
    }

    pub(super) fn round_trip(&self) -> Duration {
        self.round_trip.unwrap_or_default()
    }

    fn initial_writes(&self) -> usize {
        self.round_trip.map_or(FIRST_WRITES, |time| {
            INITIAL.writes * (time.div_duration_f64(INITIAL_PER) as usize).max(1)
        })
    }

    pub(super) fn limit(&self, pipeline: &Pipeline) -> Amount {
        let affordable = (OWN_WORK + self.round_trip()).div_duration_f64(pipeline.cost);
        // Each node yields to half of the others' backlog, so their sum hardly grows with their number.
        let others = (pipeline.commit.since(pipeline.applied) as usize).saturating_sub(self.load.writes);
        let affordable = (affordable - others as f64 / 2.0).max(affordable / 3.0);
        Amount {
            writes: self.writes.get(self.initial_writes()).min(affordable.ceil() as usize),
            bytes: self.bytes.get(INITIAL.bytes).min(pipeline.max_bytes),
        }
    }

    /// Returns how much may be submitted now, if the limits are higher by `extra`.
    pub(super) fn room(&self, extra: Amount, pipeline: &Pipeline) -> Amount {
        let Amount { writes, bytes } = self.limit(pipeline);
        // The first flight may be applied in part.
        let left = |first: &Flight| first.last.since(pipeline.applied) as usize;
        let done = self.committed.front().map_or(0, |first| first.amount.writes.saturating_sub(left(first)));
        Amount {
            writes: (writes + extra.writes + done).saturating_sub(self.load.writes),
            bytes: (bytes + extra.bytes).saturating_sub(self.load.bytes),
        }
    }

    /// Returns the time that the present writes take.
    pub(super) fn latency(&self, now: Duration) -> Duration {
        let oldest = self.committed.front().or(self.appended.front()).or(self.forwarded.front());
        oldest.map_or(Duration::ZERO, |oldest| now - oldest.began).max(self.last_latency)
    }

    /// Returns the least time that a further write takes, judged by the log and the machine's speed.
    pub(super) fn work(&self, pipeline: &Pipeline) -> Duration {
        let entries = pipeline.last.since(pipeline.applied) + 1;
        pipeline.cost.mul_f64(entries as f64) + self.round_trip()
    }

    /// Returns the number of writes that this node's log may not show yet.
    pub(super) fn unanswered(&self) -> usize {
        self.forwarded.iter().map(|flight| flight.amount.writes).sum()
    }

    /// Returns whether this is enough for one flight. With several, all links and disks work at the same
    /// time.
    pub(crate) fn fills_flight(&self, amount: Amount, pipeline: &Pipeline) -> bool {
        amount.bytes * FLIGHTS >= self.bytes.get(INITIAL.bytes)
            || pipeline.cost.as_nanos() * (amount.writes * FLIGHTS) as u128 >= OWN_WORK.as_nanos()
    }

    pub(super) fn shrink_to_fit(&mut self) {
        [&mut self.forwarded, &mut self.appended, &mut self.committed]
            .into_iter()
            .for_each(VecDeque::shrink_to_fit);
    }
}
