//! Decides how many writes may be in flight, by the rate at which the last writes have finished.
//!
//! If 40 writes have finished in 0.2 s, then 120 will take 0.6 s (Little's law). That holds for a slow
//! machine, disk or link alike, and includes the work of other nodes. But it is wrong for a mere delay, such
//! as a long link. So the limit applies only once a write takes clearly longer than usual.

#[cfg(test)]
mod tests;

use std::time::Duration;

/// The time for which admitted writes may wait for each other. A read or an urgent write waits as long. It
/// covers the longest batch of commands, so that the next batch is ready when one ends.
pub(super) const MAX_DELAY: Duration = Duration::from_millis(500);
/// The delay that shows no backlog yet, because a busy machine or a sync causes it now and then.
const JITTER: Duration = Duration::from_millis(100);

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
    /// The time of the last write, and whether nothing has been in flight since.
    latency: Duration,
    was_idle: bool,
    /// The time of a write without a backlog: the shortest since one was alone.
    base: Duration,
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
    /// Returns the meter of a node, which assumes a slow disk or a long link until a write shows otherwise.
    pub(super) fn of_node() -> Meter {
        Meter { base: MAX_DELAY, ..Meter::default() }
    }

    pub(super) fn base(&self) -> Duration {
        self.base
    }

    pub(super) fn has_rate(&self) -> bool {
        self.rate.is_some()
    }

    /// Returns whether the limit holds however quick the last write was.
    pub(super) fn is_limiting(&self) -> bool {
        self.is_full || self.overload.is_some()
    }

    /// Forgets what is outdated. `is_idle` says that no write is in flight.
    pub(super) fn advance(&mut self, is_idle: bool, now: Duration) {
        if is_idle {
            self.moved_at = now;
            self.was_idle = true;
        }
        // A slight overload lets the queue run empty now and then. But with a longer memory, each burst that
        // is cut short would cut short the next.
        if !self.is_full && self.overload.is_some_and(|it| now - it.refused_at > max_time(self.base)) {
            self.overload = None;
        }
    }

    pub(super) fn start(&self, now: Duration) -> Checkpoint {
        Checkpoint { at: now, finished: self.finished, moved_at: self.moved_at }
    }

    /// Notes that writes were applied at the time `end`, which may have passed. `was_alone` says that it was
    /// a single write, which has met no backlog.
    pub(super) fn on_finished(&mut self, writes: usize, start: Checkpoint, was_alone: bool, end: Duration) {
        self.finished += writes as u64;
        self.moved_at = self.moved_at.max(end);
        self.rate = Some((self.finished - start.finished, self.moved_at - start.moved_at));
        (self.latency, self.was_idle) = (end.saturating_sub(start.at), false);
        self.base = if was_alone { self.latency } else { self.base.min(self.latency) };
    }

    /// Notes that a write has waited this long in vain: it was refused, or has finished too late.
    pub(super) fn on_timeout(&mut self, waited: Duration, now: Duration) {
        let futile_wait = self.overload.map_or(waited, |it| it.futile_wait.max(waited));
        self.overload = Some(Overload { futile_wait, refused_at: now });
    }

    /// Returns the part of its time `left` that a write may be expected to need. Under overload, another
    /// write can take its place, so a margin costs nothing.
    pub(super) fn allowance(&self, left: Duration) -> Duration {
        if self.overload.is_some() { left / 2 } else { left }
    }

    /// Returns the time of the last write, or the time without progress if that is longer. Idleness outdates
    /// the write.
    fn delay(&self, now: Duration) -> Duration {
        let silence = now - self.moved_at;
        if self.was_idle { silence } else { silence.max(self.latency) }
    }

    /// Returns the number of writes in flight at which a write with this time `left` must wait. It is above
    /// zero. The time in flight should stay below `longest`, whatever the deadline.
    pub(super) fn limit(&self, left: Duration, base: Duration, longest: Duration, now: Duration) -> usize {
        let silence = now - self.moved_at;
        if !self.is_limiting() && self.delay(now) <= 2 * base + JITTER {
            return usize::MAX;
        }
        // A write may just miss a batch at `apply`, and at each of two checks. Fewer writes in flight
        // wouldn't save that time.
        let least = if self.overload.is_some() { left.min(4 * base) } else { 4 * base };
        let target = least.max(left / 2).min(longest);
        let fitting = match self.rate {
            Some((writes, time)) => (writes as f64 * target.div_duration_f64(time.max(silence))) as usize,
            None if silence < target => usize::MAX,
            None => 0,
        };
        // One more write lets the shares of the nodes even out. But while writes stay too slow, the limit
        // must fall until one is alone, and measures the base again.
        if self.latency <= target { fitting.saturating_add(1) } else { fitting.max(1) }
    }

    /// Returns whether a write with this time `left` may exceed the limit to fill its node's share of the
    /// backlog. On a node that lags, or with little time under overload, that would only cause
    /// unknown outcomes.
    pub(super) fn grants_share(&self, left: Duration, longest: Duration, now: Duration) -> bool {
        let lagging = 2 * longest;
        self.delay(now) <= lagging.min(left) && (self.overload.is_none() || lagging <= left)
    }

    /// Returns whether a write has waited for a quarter of its time under overload. It loses no more than
    /// the futile wait, so a hasty caller doesn't cut short the patient ones.
    pub(super) fn sheds(&self, waited: Duration, left: Duration) -> bool {
        self.overload.is_some_and(|it| left < it.futile_wait) && left < 3 * waited
    }
}

/// Returns the time in flight that leaves the usual margin above a `base`.
pub(super) fn max_time(base: Duration) -> Duration {
    2 * base + MAX_DELAY
}
