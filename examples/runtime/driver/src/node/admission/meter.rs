//! Decides whether one more write fits in flight.
//!
//! If 40 writes have finished in 0.2 s, then 100 will take 0.5 s (Little's law). That holds for a slow
//! machine, disk or link alike, and includes the work of other nodes. But it is wrong for a mere delay, such
//! as a long link. So the rate counts only once a write takes clearly longer than usual.
//!
//! Here, `left` is the remaining time of a write.

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::applier::full_batch;

/// The time for which admitted writes may wait for each other. A read or an urgent write waits as long.
pub(super) const MAX_DELAY: Duration = Duration::from_millis(500);
/// The delay that shows no backlog yet, because a busy machine causes it now and then.
const JITTER: Duration = Duration::from_millis(50);
/// The delay from which a node lags behind the others, so that its share would only cause unknown outcomes.
const MAX_LAG: Duration = Duration::from_secs(1);
/// The pause before the probe of an overload that a stall explains, in futile waits. The writes that have met
/// the stall end meanwhile.
const PAUSE_AFTER_STALL: u32 = 2;
/// That time if no stall explains the overload, so that a probe will probably fail, and after one has failed.
const FIRST_PAUSE: u32 = 32;
const LATER_PAUSE: u32 = 128;
/// The bytes from which slowness says something about the link or the disk.
const MIN_BYTES: usize = 32 << 10;

/// The times in flight with which a meter compares.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Times {
    /// The time without a backlog.
    pub(super) usual: Duration,
    /// The plan of a write that has plenty of time left.
    pub(super) longest: Duration,
}

impl Times {
    /// Takes the delays that fewer writes wouldn't save: the time until a write is committed, the fixed time
    /// of a batch, and the cost of a command.
    pub(super) fn new(commit: Duration, batch: Duration, cost: Duration, busy_groups: usize) -> Times {
        // A write can just miss a sync. A forwarded one can also just miss a batch at its own node's check,
        // at the leader's check, and at `apply`.
        let usual = (2 * commit + 3 * batch).max(2 * cost);
        // The groups may share a thread or a database, and smaller batches would waste its time.
        let other_groups = 3 * batch * busy_groups.saturating_sub(1) as u32;
        Times { usual, longest: usual + MAX_DELAY + full_batch(batch) + other_groups }
    }
}

/// The load ahead of a write that waits for its admission.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ahead {
    /// This node's writes in flight, and the number that would be its share of the backlog.
    pub(super) writes: usize,
    pub(super) share: usize,
    /// The machine's time for the unapplied commands and the new one, or zero if there are none before it.
    pub(super) work: Duration,
}

/// The state of a meter when writes began.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Checkpoint {
    pub(super) at: Duration,
    finished: u64,
    moved_at: Duration,
}

/// Measures the writes of one group, or of the whole node.
#[derive(Debug, Default)]
pub(super) struct Meter {
    /// Whether a write waits because of this limit.
    pub(super) is_full: bool,
    /// The number of writes that have finished so far.
    finished: u64,
    /// The time at which a write last finished, or began after idleness.
    moved_at: Duration,
    /// The writes that finished while the last one was in flight, and the time that they took.
    rate: Option<(u64, Duration)>,
    /// The machine's time for the commands of all nodes that were applied meanwhile.
    work: Duration,
    /// The bytes that have finished since the latency was last outdated.
    bytes: usize,
    /// The time of the last write, or zero if it is outdated, and the time at which it finished.
    latency: Duration,
    finished_at: Duration,
    /// The last time at which the node [lagged](Meter::lags).
    stalled_at: Option<Duration>,
    overload: Option<Overload>,
}

/// The state after a write has run out of time, which shows that the load is more than a burst.
///
/// Refused clients may return, so a pool can keep the queue filled although all its writes would succeed if
/// they could wait. Only a *probe* tells such a pool from a lasting overload: writes wait for as long as they
/// can afford, until one is refused again.
#[derive(Clone, Copy, Debug)]
struct Overload {
    /// The longest wait of such a write, and the time at which the last one failed.
    futile_wait: Duration,
    failed_at: Duration,
    /// The time at which it began or the last probe failed, and the pause from then on.
    since: Duration,
    pause: u32,
    is_probing: bool,
}

impl Meter {
    /// Returns whether the limit holds however quick the last write was.
    pub(super) fn is_limiting(&self) -> bool {
        self.is_full || self.overload.is_some()
    }

    /// Forgets what is outdated. `is_idle` says that no write is in flight.
    pub(super) fn advance(&mut self, is_idle: bool, times: Times, now: Duration) {
        if is_idle {
            self.moved_at = now;
            // A flood that follows a slow burst at once meets the same link, disk or machine. A single slow
            // write may have had any reason, and small ones that left the machine idle have met a stall.
            let is_burst = self.rate.is_some_and(|(writes, _)| writes > 1)
                && (self.bytes >= MIN_BYTES || self.work >= JITTER);
            if !is_burst || now - self.finished_at > times.longest {
                (self.latency, self.bytes) = (Duration::ZERO, 0);
            }
        }
        if self.lags(times, now) {
            self.stalled_at = Some(now);
        }
        let Some(overload) = &mut self.overload else { return };
        let wait = overload.futile_wait.max(times.longest);
        // A write can miss its deadline well after the stall that has delayed it.
        let probe_at = match self.stalled_at {
            Some(at) if at + wait >= overload.since => at.max(overload.since) + wait * PAUSE_AFTER_STALL,
            _ => overload.since + wait * overload.pause,
        };
        overload.is_probing = now > probe_at;
        // A slight overload lets the queue run empty now and then. But with a longer memory, each burst that
        // is cut short would cut short the next. While writes wait, a slight one may be filling the queue.
        let memory = if self.is_full { wait * FIRST_PAUSE } else { times.longest };
        if now - overload.failed_at > memory {
            self.overload = None;
        }
    }

    pub(super) fn start(&self, now: Duration) -> Checkpoint {
        Checkpoint { at: now, finished: self.finished, moved_at: self.moved_at }
    }

    /// Notes that writes were applied at the time `end`, which may have passed. The machine has done this
    /// much `work` since their `start`.
    pub(super) fn on_finished(
        &mut self,
        writes: usize,
        bytes: usize,
        work: Duration,
        start: Checkpoint,
        end: Duration,
    ) {
        self.finished += writes as u64;
        (self.work, self.bytes) = (work, self.bytes.saturating_add(bytes));
        self.moved_at = self.moved_at.max(end);
        self.rate = Some((self.finished - start.finished, self.moved_at - start.moved_at));
        (self.latency, self.finished_at) = (end.saturating_sub(start.at), end);
    }

    /// Notes that a write has waited this long in vain: it was refused, or has finished too late.
    pub(super) fn on_timeout(&mut self, waited: Duration, left: Duration, now: Duration) {
        // The node's meter and those of its groups begin their probes at different times. A write that one of
        // them sheds early says nothing against the probe of another.
        let fails_probe = !self.has_margin(left);
        let new = Overload {
            futile_wait: waited,
            failed_at: now,
            since: now,
            pause: FIRST_PAUSE,
            is_probing: false,
        };
        let overload = self.overload.get_or_insert(new);
        (overload.futile_wait, overload.failed_at) = (overload.futile_wait.max(waited), now);
        if overload.is_probing && fails_probe {
            (overload.since, overload.pause, overload.is_probing) = (now, LATER_PAUSE, false);
        }
    }

    /// Returns whether a write may begin. If nothing is ahead, it may.
    pub(super) fn admits(&self, ahead: Ahead, left: Duration, times: Times, now: Duration) -> bool {
        let fits_plan = ahead.work <= self.plan(left, times) && ahead.writes < self.limit(left, times, now);
        // The leader sees room first, and would take all of it.
        let has_share = || {
            let needed = ahead.work.max(self.delay(now));
            // A short backlog may be the leader's, and could exceed the smaller budget of an overload for
            // good. A long one means that this node falls behind, so a write without a margin would be late.
            let is_short = needed <= times.usual + MAX_LAG;
            let is_in_time = needed <= if is_short { left } else { self.budget(left, times) };
            ahead.writes < ahead.share && is_in_time && !self.lags(times, now)
        };
        fits_plan || has_share()
    }

    /// Returns whether writes take so long that this node gets no share.
    pub(super) fn lags(&self, times: Times, now: Duration) -> bool {
        self.delay(now) > times.usual + MAX_LAG
    }

    /// Returns the number of writes in flight at which the next must wait, by the rate. It is above zero.
    pub(super) fn limit(&self, left: Duration, times: Times, now: Duration) -> usize {
        let shows_backlog = self.is_limiting() || self.delay(now) > times.usual + JITTER;
        let Some((writes, time)) = self.rate.filter(|_| shows_backlog) else { return usize::MAX };
        let (plan, time) = (self.plan(left, times), time.max(now - self.moved_at));
        let fitting = (writes as f64 * plan.div_duration_f64(time)) as usize;
        // A forwarded write crosses a link twice, so one write alone leaves each direction idle half of the
        // time.
        let affords_two = 2.0 * time.as_secs_f64() <= self.budget(left, times).as_secs_f64() * writes as f64;
        // Rounding down must not keep the limit low while the writes meet their plan.
        fitting.saturating_add(usize::from(time <= plan)).max(1 + usize::from(affords_two))
    }

    /// Returns the time in flight for which a write is admitted.
    fn plan(&self, left: Duration, times: Times) -> Duration {
        self.budget(left, times).min(times.longest)
    }

    /// Returns the time that a write can afford. Under overload, another write can take its place, so a
    /// margin costs nothing. But a queue only drains if the writes may take well over their usual time.
    fn budget(&self, left: Duration, times: Times) -> Duration {
        if self.overload.is_some() { (2 * times.usual).clamp(left / 2, left) } else { left }
    }

    /// Returns the time of the last write, or the time without progress if that is longer.
    fn delay(&self, now: Duration) -> Duration {
        self.latency.max(now - self.moved_at)
    }

    /// Returns whether a write may wait on during a probe, because it can still finish.
    fn has_margin(&self, left: Duration) -> bool {
        left > self.latency
    }

    /// Returns whether a write has waited for a quarter of its time under overload. It loses no more than
    /// the futile wait, so a hasty caller doesn't cut short the patient ones.
    pub(super) fn sheds(&self, waited: Duration, left: Duration) -> bool {
        let is_probed = |it: Overload| it.is_probing && self.has_margin(left);
        self.overload.is_some_and(|it| left < it.futile_wait && !is_probed(it)) && left < 3 * waited
    }
}
