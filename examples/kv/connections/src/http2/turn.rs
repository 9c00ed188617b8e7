//! Repeats work that wakes itself, without involving the scheduler.
//!
//! h2 and the calls wake each other for every frame, although they share a task. tokio would queue that task
//! again each time, and wake another thread to steal it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// The number of repetitions after which other tasks get to run.
const ROUNDS: usize = 8;

/// The bits of the state.
const RUNNING: u8 = 1;
const WOKEN: u8 = 2;

/// Runs the turns of one task.
pub(super) struct Turns {
    state: Arc<State>,
    waker: Waker,
}

#[derive(Default)]
struct State {
    bits: AtomicU8,
    task: AtomicWaker,
}

impl Wake for State {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.bits.fetch_or(WOKEN, Ordering::AcqRel) == 0 {
            self.task.wake();
        }
    }
}

impl Turns {
    pub(super) fn new() -> Turns {
        let state = Arc::new(State::default());
        Turns { waker: state.clone().into(), state }
    }

    /// Polls `work`, and again for as long as it is woken meanwhile. Later wakeups reach the task.
    pub(super) fn run<T>(
        &self,
        context: &Context<'_>,
        mut work: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        let State { bits, task } = &*self.state;
        task.register(context.waker());
        for _ in 0..ROUNDS {
            bits.swap(RUNNING, Ordering::AcqRel);
            let result = work(&mut Context::from_waker(&self.waker));
            if result.is_ready()
                || bits.compare_exchange(RUNNING, 0, Ordering::AcqRel, Ordering::Acquire).is_ok()
            {
                return result;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_task_is_woken_only_after_its_turn_or_after_too_many_rounds() {
        for (wakeups, rounds, is_woken) in [(0, 1, false), (3, 4, false), (100, ROUNDS, true)] {
            let (turns, task, mut count) = (Turns::new(), Turns::new(), 0);
            let was_woken = || task.state.bits.load(Ordering::Acquire) == WOKEN;
            let _ = turns.run(&Context::from_waker(&task.waker), |context| {
                count += 1;
                if count <= wakeups {
                    context.waker().wake_by_ref();
                }
                Poll::<()>::Pending
            });
            assert_eq!((count, was_woken()), (rounds, is_woken));
            turns.waker.wake_by_ref();
            assert!(was_woken());
        }
    }
}
