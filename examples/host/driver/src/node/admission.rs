//! Lets the writes of this node's clients wait before the log, where they can still be refused.
//!
//! ```text
//!   caller ──► queue ──► check ──► leader ──► committed ──► applied here
//!                │                 └──────────── window ─────────────┘
//!                └──► Overloaded
//! ```
//!
//! Writes leave the queue in order, while the [window] has room and the [forecast] is good. So a burst is
//! served for as long as its deadlines allow. Once a write has run out of time, the load is more than a
//! burst. Until the queue is empty again, writes then wait only a part of their time.

mod forecast;
mod window;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use self::forecast::{Forecast, Prospect, WAIT_DIVISOR};
use self::window::Window;
use super::share::OVERHEAD;
use crate::driver::Pipeline;
use crate::naive;
use crate::request::attempt::Attempt;
use crate::request::write::WriteError;
pub(crate) use window::Amount;

/// The room for urgent writes beyond the window.
const URGENT: Amount = Amount { writes: 4096, bytes: 4 << 20 };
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

pub(super) fn refuse<T>(attempt: Attempt<T>, error: WriteError) {
    let _ = attempt.write.answer.send(Err(error));
}

/// The next step for the writes that have left the queue.
pub(super) enum Admitted<T> {
    Submit(Vec<Attempt<T>>),
    /// Have the applier check these commands, and call [`Admission::on_checked`].
    Check(Vec<Bytes>),
}

pub(super) struct Admission<T> {
    /// The urgent writes, and the others.
    queues: [VecDeque<Queued<T>>; 2],
    bytes: usize,
    /// The admitted writes that wait for a check. Later ones don't overtake them.
    checking: Vec<Attempt<T>>,
    /// The start of the last check, and its duration while writes are in flight.
    check_began: Duration,
    check_time: Duration,
    /// The longest wait of a write that ran out of time, since the queue was last empty.
    futile_wait: Duration,
    pruned_at: Duration,
    pub(super) window: Window,
}

impl<T> Admission<T> {
    pub(super) fn new() -> Admission<T> {
        let (queues, bytes, checking, check_began, check_time, futile_wait, pruned_at, window) =
            Default::default();
        Admission { queues, bytes, checking, check_began, check_time, futile_wait, pruned_at, window }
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
        self.is_checking() && now - self.check_began < QUICK_CHECK
    }

    pub(super) fn is_idle(&self) -> bool {
        self.len() == 0 && self.window.is_empty()
    }

    pub(super) fn push(&mut self, attempt: Attempt<T>, now: Duration) {
        self.bytes += memory(&attempt);
        self.queues[usize::from(!attempt.is_urgent)].push_back(Queued { attempt, arrived: now });
    }

    /// Refuses the writes that have waited too long, and returns those that may begin.
    pub(super) fn admit(&mut self, pipeline: &Pipeline, now: Duration) -> Option<Admitted<T>> {
        let (mut admitted, mut amount) = (Vec::new(), Amount::default());
        let is_open = !self.is_checking();
        if self.window.latency(now).is_zero() && self.window.is_empty() {
            self.check_time = Duration::ZERO;
        }
        for (queue, is_urgent) in self.queues.iter_mut().zip([true, false]) {
            if queue.is_empty() {
                continue;
            }
            let room = self.window.room(if is_urgent { URGENT } else { Amount::default() }, pipeline);
            let is_held = pipeline.is_held && !is_urgent;
            let rest =
                Amount { writes: queue.len(), bytes: self.bytes.saturating_sub(queue.len() * OVERHEAD) };
            let is_end_of_burst = self.futile_wait.is_zero() && rest.is_below(self.window.limit(pipeline));
            let mut forecast = Forecast::new(&self.window, self.check_time, is_end_of_burst, pipeline, now);
            admitted.reserve(queue.len().min(room.writes));
            while let Some(Queued { attempt, arrived }) = queue.front() {
                let (waited, left) = (now - *arrived, attempt.deadline.saturating_sub(now));
                let prospect = forecast.judge(waited, left);
                let is_late = prospect == Prospect::Futile || is_shed(waited, left, self.futile_wait);
                let error = if is_late && !naive::is_on() {
                    self.futile_wait = self.futile_wait.max(waited);
                    Some(WriteError::Overloaded)
                } else if !waited.is_zero() && attempt.write.answer.is_closed() {
                    Some(WriteError::Overloaded)
                } else {
                    pipeline.refusal(attempt)
                };
                let fits = !is_held && prospect == Prospect::InTime && amount.is_below(room);
                if error.is_none() && !(is_open && (fits || naive::is_on())) {
                    break;
                }
                let Some(Queued { attempt, .. }) = queue.pop_front() else { break };
                self.bytes -= memory(&attempt);
                if let Some(error) = error {
                    refuse(attempt, error);
                } else {
                    amount.add(&attempt.write.command);
                    forecast.add();
                    admitted.push(attempt);
                }
            }
        }
        self.prune(now);
        let unchecked = Vec::from_iter(admitted.iter().filter_map(|it| it.unchecked.clone()));
        if unchecked.is_empty() {
            return (!admitted.is_empty()).then_some(Admitted::Submit(admitted));
        }
        (self.checking, self.check_began) = (admitted, now);
        Some(Admitted::Check(unchecked))
    }

    /// Takes the result for each command of the last check. Returns the writes to submit.
    pub(super) fn on_checked(
        &mut self,
        results: Vec<Result<(), WriteError>>,
        now: Duration,
    ) -> Vec<Attempt<T>> {
        self.check_time = now - self.check_began;
        let (mut results, mut passed) = (results.into_iter(), Vec::with_capacity(self.checking.len()));
        for mut attempt in std::mem::take(&mut self.checking) {
            match attempt.unchecked.take().and_then(|_| results.next()) {
                Some(Err(error)) => refuse(attempt, error),
                Some(Ok(())) | None => passed.push(attempt),
            }
        }
        passed
    }

    fn prune(&mut self, now: Duration) {
        if self.queued() == 0 {
            self.futile_wait = Duration::ZERO;
        }
        if now - self.pruned_at >= PRUNE_INTERVAL {
            self.pruned_at = now;
            self.queues.iter_mut().for_each(|queue| queue.retain(|it| !it.attempt.write.answer.is_closed()));
            self.bytes = self.queues.iter().flatten().map(|it| memory(&it.attempt)).sum();
            self.shrink_to_fit();
        }
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.queues.iter_mut().filter(|queue| queue.is_empty()).for_each(VecDeque::shrink_to_fit);
        self.window.shrink_to_fit();
    }
}

/// Returns whether a write has waited long enough under overload. It loses no more than the `futile_wait`, so
/// a hasty caller doesn't cut short the patient ones.
fn is_shed(waited: Duration, left: Duration, futile_wait: Duration) -> bool {
    left < futile_wait && left / (WAIT_DIVISOR - 1) < waited
}
