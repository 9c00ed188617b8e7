//! Decides which appends in flight to a peer are lost, and what to send again. This module is pure.
//!
//! A follower rejects an append that arrives after a gap, but [holds it](crate::raft::early) and says so. So
//! each rejection works like a selective acknowledgement, and the pipeline keeps running. The core has no
//! clock finer than a tick, so the order of the messages takes the place of time:
//!
//! - **An append is lost once a later one has arrived.** After the link has reordered messages, that one must
//!   be later by an eighth of those in flight, which is about QUIC's eighth of a round trip (RFC 9002 §6.1),
//!   and by twice the widest reordering so far. Two ticks are enough in any case.
//! - **Only lost appends are repeated**, unless all in flight fill at most a quarter of a message. One
//!   repetition then also repairs the losses that aren't known yet.
//! - **A full queue halves the window**, which then grows by an eighth in each round trip. It shows as a
//!   report of the caller, or as a burst of losses on a link that keeps the order.
//! - **If the repairs lead nowhere, the leader probes**, as etcd's does at once.

use alloc::collections::VecDeque;
use core::ops::Range;

use raft_proto::Index;

use super::inflights::Inflights;

/// The number of appends that a queue is assumed to hold in any case. More lost at once are a burst.
const MIN_WINDOW: usize = 2;

/// The number of acknowledgements for which a reduced window grows by one message.
const ACKS_PER_MESSAGE: usize = 8;

/// A peer that needs more repairs than this, and has never held an append, is probed as etcd's are.
const TRIAL_REPAIRS: u64 = 2;

/// The longest wait for a repair that no other append has followed, in ticks.
const MAX_WAIT: u64 = 16;

/// The number of ticks without news from the peer after which the leader gives up its repairs.
const PATIENCE: u64 = 2 * MAX_WAIT;

/// The losses on the link to one peer. It exists from the first sign of one.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Recovery {
    /// The appends up to `seen` that the peer isn't known to hold, in the order of the log.
    missing: VecDeque<Missing>,
    /// The last index that a rejection or a repair has accounted for.
    seen: Index,
    /// Whether the peer holds early appends. Those of other libraries don't.
    peer_holds: bool,
    /// The most appends by which one has been overtaken without being lost.
    reordering: usize,
    /// The tick of the first gap since the peer has last acknowledged or held something new.
    stuck_since: Option<u64>,
    /// An acknowledgement in this range comes too soon to be due to the last repair.
    too_soon: Range<Index>,
    /// The number of repairs so far.
    repairs: u64,
    /// The tick of the last repair, and the ticks after which it counts as lost if no append has followed it.
    repaired_at: u64,
    wait: u64,
    /// The reduced window, in units of [`ACKS_PER_MESSAGE`].
    window: Option<usize>,
    /// The last index and the number of repairs that were sent when the window was last reduced.
    reduced_at: (Index, u64),
}

/// An append that may be lost.
#[derive(Clone, Copy, Debug, Hash)]
struct Missing {
    prev: Index,
    last: Index,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum State {
    /// A later append was reported at this tick.
    Overtaken(u64),
    /// It waits for room in the window.
    Lost,
    /// It was sent as the repair with this number, when the log had been sent up to `after`.
    Repeated { number: u64, after: Index },
    /// It is in the peer's log, but the acknowledgement is late or lost.
    Appended,
}

/// The pipeline to a peer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pipeline<'a> {
    pub(crate) matched: Index,
    /// The last index that was sent.
    pub(crate) sent: Index,
    pub(crate) appends: &'a Inflights,
    /// Whether they take at most a quarter of the limit for one message, so that repeating all is cheap.
    pub(crate) is_small: bool,
}

/// A peer's report that an append has arrived after a gap.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gap {
    /// The end of the peer's log, which agrees with the leader's.
    pub(crate) end_of_log: Index,
    /// The index before the append.
    pub(crate) prev: Index,
    /// Whether the peer holds the append. It holds no empty one.
    pub(crate) is_held: bool,
}

impl Recovery {
    /// Handles a gap. Returns false if repairs can't close it: they keep failing, or the peer has dropped
    /// later appends.
    pub(crate) fn on_gap(&mut self, gap: Gap, pipeline: Pipeline, now: u64) -> bool {
        let Pipeline { matched, sent, appends, .. } = pipeline;
        self.peer_holds |= gap.is_held;
        if gap.prev <= matched || gap.prev > sent {
            if gap.is_held && gap.prev <= matched {
                // The acknowledgement has overtaken this reply.
                self.on_reordered(1);
            }
            return true;
        }
        let place = appends.count_up_to(gap.prev);
        let last = appends.last_of(place).filter(|_| gap.is_held).unwrap_or(gap.prev);
        self.seen = self.seen.max(matched);
        self.stuck_since.take_if(|_| last > self.seen);
        let skipped = appends.count_up_to(self.seen)..place;
        for last in skipped.clone().filter_map(|at| appends.last_of(at)) {
            self.missing.push_back(Missing { prev: self.seen, last, state: State::Overtaken(now) });
            self.seen = last;
        }
        self.seen = self.seen.max(last);
        if gap.prev >= self.too_soon.end {
            self.too_soon = Range::default();
        }
        let arrived = self.missing.iter().position(|it| (it.prev, it.last) == (gap.prev, last));
        let arrived = arrived.and_then(|at| self.missing.remove(at)).map(|it| it.state);
        if matches!(arrived, Some(State::Overtaken(_) | State::Lost)) {
            self.on_reordered(appends.count_up_to(self.seen).saturating_sub(place));
        }
        for appended in self.missing.iter_mut().take_while(|it| it.last <= gap.end_of_log) {
            appended.state = State::Appended;
        }
        let is_known = self.missing.iter().any(|it| (it.prev..it.last).contains(&gap.end_of_log));
        // No peer holds an empty append, so it takes a few to tell one that holds none.
        let holds_none =
            !self.peer_holds && (self.missing.len() > MIN_WINDOW || self.repairs > TRIAL_REPAIRS);
        let is_futile = now.saturating_sub(*self.stuck_since.get_or_insert(now)) > PATIENCE;
        if holds_none || is_futile || !(is_known || gap.end_of_log < matched) {
            self.count_losses(skipped.len(), pipeline);
            return false;
        }

        let tolerance = match self.reordering {
            0 => 0,
            widest => appends.count().div_ceil(8).max(widest.saturating_mul(2)),
        };
        let horizon = place.checked_sub(tolerance.saturating_add(1)).and_then(|at| appends.last_of(at));
        // At the end of the pipeline no later append can bring more evidence, so the ticks decide.
        let is_overdue = |deadline| last == sent && now > deadline;
        let is_lost = |it: &&mut Missing| match (it.state, arrived) {
            (State::Overtaken(since), _) => {
                Some(it.last) <= horizon || is_overdue(since) || now > since.saturating_add(1)
            }
            (State::Repeated { number, .. }, Some(State::Repeated { number: later, .. }))
                if self.reordering == 0 =>
            {
                number < later
            }
            (State::Repeated { after, .. }, _) => {
                (Some(after) <= horizon && after < last)
                    || is_overdue(self.repaired_at.saturating_add(self.wait))
            }
            (State::Lost | State::Appended, _) => false,
        };
        let mut lost: usize = 0;
        for missing in self.missing.iter_mut().filter(is_lost) {
            (missing.state, lost) = (State::Lost, lost.saturating_add(1));
        }
        if lost > 0 {
            self.on_lost(lost, gap.end_of_log.max(matched), pipeline);
        }
        true
    }

    fn on_reordered(&mut self, distance: usize) {
        // What looked like a burst of losses may have been none.
        self.window.take_if(|_| self.reordering == 0);
        self.reordering = self.reordering.max(distance);
    }

    fn on_lost(&mut self, count: usize, end_of_log: Index, pipeline: Pipeline) {
        self.wait = self.wait.saturating_mul(2).clamp(1, MAX_WAIT);
        if pipeline.is_small {
            self.missing.retain(|it| it.last <= end_of_log);
            self.missing.push_back(Missing { prev: end_of_log, last: pipeline.sent, state: State::Lost });
            self.seen = pipeline.sent;
        }
        self.count_losses(count, pipeline);
    }

    fn count_losses(&mut self, count: usize, pipeline: Pipeline) {
        if count > MIN_WINDOW && !pipeline.is_small && self.reordering == 0 {
            self.on_full_queue(pipeline);
        }
    }

    /// Halves the window, unless nothing was sent since the last time.
    pub(crate) fn on_full_queue(&mut self, pipeline: Pipeline) {
        let now = (pipeline.sent, self.repairs);
        if core::mem::replace(&mut self.reduced_at, now) != now {
            let half = self.window().min(pipeline.appends.count()) / 2;
            self.window = Some(half.max(MIN_WINDOW).saturating_mul(ACKS_PER_MESSAGE));
        }
    }

    /// Returns how many appends may be in flight, and how many repairs.
    pub(crate) fn window(&self) -> usize {
        self.window.map_or(usize::MAX, |window| window / ACKS_PER_MESSAGE)
    }

    /// Returns the next entries to repeat, and counts them as sent. The log has been sent up to `after`.
    pub(crate) fn next_repair(&mut self, after: Index, now: u64) -> Option<Range<Index>> {
        let at = self.missing.iter().position(|it| it.state == State::Lost)?;
        let repeated = self.missing.iter().filter(|it| matches!(it.state, State::Repeated { .. }));
        let has_room = repeated.count() < self.window();
        let missing = self.missing.get_mut(at).filter(|_| has_room)?;
        (self.repairs, self.repaired_at) = (self.repairs.saturating_add(1), now);
        missing.state = State::Repeated { number: self.repairs, after };
        self.too_soon = missing.prev.next()..missing.prev.plus(after.since(missing.prev) / 2).next();
        Some(missing.prev.next()..missing.last.next())
    }

    /// Notes that the peer's match index has grown to `index`.
    #[cold]
    pub(crate) fn on_match(&mut self, index: Index) {
        if self.too_soon.contains(&index) {
            self.on_reordered(1);
        }
        self.stuck_since = None;
        while self.missing.front().is_some_and(|it| it.last <= index) {
            self.missing.pop_front();
        }
        // A snapshot may end inside an append, and other libraries ignore one that begins before their
        // commit.
        if let Some(first) = self.missing.front_mut() {
            first.prev = first.prev.max(index);
        }
        self.wait = self.wait.min(1);
        self.window = self.window.map(|window| window.saturating_add(1));
    }

    /// Forgets the appends in flight, but not what is known about the link.
    pub(crate) fn restart(&mut self) {
        let Recovery { peer_holds, reordering, repairs, window, .. } = *self;
        *self = Recovery { peer_holds, reordering, repairs, window, ..Recovery::default() };
    }
}
