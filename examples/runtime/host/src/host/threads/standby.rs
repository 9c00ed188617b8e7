//! Lets the event loop's thread make a call that is usually quick, but may hang.
//!
//! Waking another thread for such a call, and being woken by it, takes longer than the call. So the thread
//! puts the loop down and makes the call itself. A standby thread looks for the loop at intervals, and
//! continues it if the call lasts. The two have then swapped their roles.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The time after which the standby thread takes over, at the latest.
pub(crate) const TAKEOVER: Duration = Duration::from_millis(4);
/// The time before which it doesn't. A swap would cost more than the rest of a quick call.
const GRACE: Duration = Duration::from_millis(1);

/// The place where one of two threads leaves its work for the other.
pub(crate) struct Standby<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
}

struct State<T> {
    /// The work, and when it was left.
    left: Option<(T, Instant)>,
    /// Whether a thread waits in `take_over`, and whether it does so without a timeout.
    is_ready: bool,
    is_asleep: bool,
    /// Whether the work was left since the standby thread began its last interval.
    was_used: bool,
    has_ended: bool,
}

impl<T> State<T> {
    /// Returns how long the current call has lasted, or zero if there is none.
    fn absence(&self) -> Duration {
        self.left.as_ref().map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }
}

impl<T> Standby<T> {
    pub(crate) fn new() -> Standby<T> {
        let state =
            State { left: None, is_ready: false, is_asleep: false, was_used: false, has_ended: false };
        Standby { state: Mutex::new(state), changed: Condvar::new() }
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the other thread stands by. It does so until it takes over.
    pub(crate) fn is_ready(&self) -> bool {
        self.state().is_ready
    }

    /// Makes the call, and returns the work unless the other thread has taken it meanwhile.
    pub(crate) fn cover(&self, work: T, call: impl FnOnce()) -> Option<T> {
        let mut state = self.state();
        (state.left, state.was_used) = (Some((work, Instant::now())), true);
        let is_asleep = std::mem::take(&mut state.is_asleep);
        drop(state);
        if is_asleep {
            self.changed.notify_one();
        }
        call();
        self.state().left.take().map(|(work, _)| work)
    }

    /// Waits for work that the other thread has left. Returns `None` if no work is left after
    /// [`end`](Standby::end).
    pub(crate) fn take_over(&self) -> Option<T> {
        let mut state = self.state();
        state.is_ready = true;
        while state.absence() < GRACE && !state.has_ended {
            state.is_asleep = !state.was_used && state.left.is_none();
            let woken = self.changed.wait_while(state, |it| it.is_asleep && !it.has_ended);
            state = woken.unwrap_or_else(PoisonError::into_inner);
            state.was_used = false;
            let interval = TAKEOVER.saturating_sub(state.absence());
            let waited = self.changed.wait_timeout_while(state, interval, |it| !it.has_ended);
            (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        }
        state.is_ready = false;
        state.left.take().map(|(work, _)| work)
    }

    /// Releases the other thread, because the work has ended.
    pub(crate) fn end(&self) {
        self.state().has_ended = true;
        self.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::thread::{scope, yield_now};

    use super::*;

    #[test]
    fn a_sleeping_thread_takes_over_while_a_call_hangs() {
        let (standby, (taken, was_taken)) = (Standby::new(), channel());
        assert!(!standby.is_ready());
        scope(|threads| {
            threads.spawn(|| taken.send(standby.take_over()));
            while !standby.state().is_asleep {
                yield_now();
            }
            assert!(standby.is_ready());
            assert_eq!(standby.cover(7, || assert_eq!(was_taken.recv(), Ok(Some(7)))), None);
            assert!(!standby.is_ready());
        });
    }

    #[test]
    fn the_work_is_never_lost_and_its_end_releases_both_threads() {
        let standby = Standby::new();
        let slow_call = || std::thread::sleep(GRACE * 2);
        let run = |mut own: Option<u32>| {
            while let Some(swaps) = own.or_else(|| standby.take_over().map(|swaps| swaps + 1)) {
                if swaps == 20 {
                    standby.end();
                    return 1;
                }
                own = if standby.is_ready() { standby.cover(swaps, slow_call) } else { Some(swaps) };
            }
            0
        };
        let ends =
            scope(|threads| [Some(0), None].map(|own| threads.spawn(move || run(own))).map(|it| it.join()));
        assert_eq!(ends.into_iter().map(Result::unwrap).sum::<u32>(), 1);
    }
}
