//! Decides when the background threads of a loop run.

use std::error::Error;

use fastrand::Rng;
use raft_core::{HardState, Index, Storage};

use crate::event_loop::{EventLoop, Input};
use crate::io::Io;
use crate::random::AnyIndex;
use crate::view::is_own;

/// The number of calls of `work` in which a loop must have become idle.
const MAX_WORK: usize = 10_000;

/// The number of turns after a stall in which the threads take only a few steps each.
const SLOW_TURNS: u32 = 12;

/// The delay of a stalled thread.
const STALLED: u32 = u32::MAX;

pub(crate) struct Scheduler {
    rng: Rng,
    /// The number of turns until each thread runs again.
    delays: Vec<u32>,
    slow_turns: u32,
}

impl Scheduler {
    pub(crate) fn new(threads: usize, rng: Rng) -> Scheduler {
        Scheduler { rng, delays: vec![0; threads], slow_turns: 0 }
    }

    /// Stops one or two threads.
    pub(crate) fn stall(&mut self) {
        let (first, second) = (self.rng.index(0..self.delays.len()), self.rng.index(0..self.delays.len()));
        (self.delays[first], self.delays[second]) = (STALLED, STALLED);
    }

    /// Lets stalled threads work off their queues, beginning in any order.
    pub(crate) fn resume(&mut self) {
        if self.delays.contains(&STALLED) {
            self.delays.fill_with(|| self.rng.u32(0..SLOW_TURNS / 2));
            self.slow_turns = SLOW_TURNS;
        }
    }

    /// Runs a turn. Returns whether the loop is known to be idle.
    pub(crate) fn turn<L: EventLoop>(
        &mut self,
        program: &mut L,
        io: &Io,
        inputs: &[Input],
        lags: bool,
    ) -> Result<bool, Box<dyn Error>> {
        inputs.iter().try_for_each(|input| program.handle(input.clone()))?;
        for turns in self.delays.iter_mut().chain([&mut self.slow_turns]).filter(|it| **it != STALLED) {
            *turns = turns.saturating_sub(1);
        }
        let is_slow = self.slow_turns > 0 || self.delays.contains(&STALLED);
        if !is_slow && (L::THREADS == 0 || !lags || self.rng.u32(0..3) == 0) {
            return drain(program, io).map(|()| true);
        }
        program.work()?;
        for _ in 0..self.rng.index(0..=2 * L::THREADS) {
            // The loop itself counts as the last thread.
            let thread = self.rng.index(0..=L::THREADS);
            if thread == L::THREADS {
                program.work()?;
            } else if self.delays[thread] == 0 {
                for _ in 0..self.rng.u32(0..5).max(1) {
                    step(program, io, thread)?;
                }
            }
        }
        Ok(false)
    }
}

/// Runs a loop and its threads until they have nothing to do.
pub(crate) fn drain<L: EventLoop>(program: &mut L, io: &Io) -> Result<(), Box<dyn Error>> {
    let mut has_run = false;
    for _ in 0..MAX_WORK {
        program.work()?;
        has_run =
            (0..L::THREADS).try_fold(false, |any, thread| step(program, io, thread).map(|it| it || any))?;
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

/// Runs a step of a thread. A database may keep an unsynced commit in memory, so only its `Storage` shows it.
fn step<L: EventLoop>(program: &mut L, io: &Io, thread: usize) -> Result<bool, Box<dyn Error>> {
    if !is_own::<L::Storage>() || !L::DURABLE {
        return program.background(thread);
    }
    let stored = |program: &L| {
        let storage = program.node().storage();
        let last = storage.last_index().ok().map(|last| (last, storage.term(last).ok()));
        (storage.initial_state().ok().map(|it| HardState { commit: Index::ZERO, ..it.hard_state }), last)
    };
    let before = stored(program);
    let syncs = io.recorder().files.syncs;
    let has_run = program.background(thread)?;
    if has_run && stored(program) != before {
        let mut recorder = io.recorder();
        if recorder.files.syncs == syncs {
            recorder.files.syncs_at_commit = Some(syncs);
            recorder.record("has changed its `Storage` in the background, without a sync", "");
        }
    }
    Ok(has_run)
}
