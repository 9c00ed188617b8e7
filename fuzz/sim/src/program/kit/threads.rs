//! Decides when the background threads of a loop run.

use std::error::Error;

use fastrand::Rng;

use super::event_loop::{EventLoop, Input};
use crate::simulation::random::AnyIndex;

/// The number of calls of `work` in which a loop must have become idle.
const MAX_WORK: usize = 10_000;

/// The most turns for which a thread stalls.
const MAX_STALL: u32 = 60;

pub(super) struct Scheduler {
    rng: Rng,
    /// A thread, and the number of turns until it runs again.
    stalled: Option<(usize, u32)>,
}

impl Scheduler {
    pub(super) fn new(rng: Rng) -> Scheduler {
        Scheduler { rng, stalled: None }
    }

    pub(super) fn stall<L: EventLoop>(&mut self) {
        self.stalled = Some((self.rng.index(0..L::THREADS), self.rng.u32(1..=MAX_STALL)));
    }

    /// Runs a turn. Returns whether the loop is known to be idle.
    pub(super) fn turn<L: EventLoop>(
        &mut self,
        program: &mut L,
        inputs: &[Input],
        lags: bool,
    ) -> Result<bool, Box<dyn Error>> {
        inputs.iter().try_for_each(|input| program.handle(input.clone()))?;
        self.stalled = self.stalled.and_then(|(thread, turns)| Some((thread, turns.checked_sub(1)?)));
        if self.stalled.is_none() && (L::THREADS == 0 || !lags || self.rng.u32(0..3) == 0) {
            return drain(program).map(|()| true);
        }
        program.work()?;
        for _ in 0..self.rng.index(0..=2 * L::THREADS) {
            // The loop itself counts as the last thread.
            let thread = self.rng.index(0..=L::THREADS);
            if thread == L::THREADS {
                program.work()?;
            } else if self.stalled.is_none_or(|(stalled, _)| stalled != thread) {
                program.background(thread)?;
            }
        }
        Ok(false)
    }
}

/// Runs a loop and its threads until they have nothing to do.
pub(super) fn drain<L: EventLoop>(program: &mut L) -> Result<(), Box<dyn Error>> {
    let mut has_run = false;
    for _ in 0..MAX_WORK {
        program.work()?;
        has_run =
            (0..L::THREADS).try_fold(false, |any, thread| program.background(thread).map(|it| it || any))?;
        if !has_run && !program.node().has_ready() {
            break;
        }
    }
    if has_run {
        Err("`EventLoop::background` must return false when it has nothing to do".into())
    } else {
        Ok(())
    }
}
