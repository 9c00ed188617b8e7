//! The threads that run the state machines.
//!
//! One thread serves all groups as long as their tasks are short. If a group waits while no thread has taken
//! a task for [`STALLED`], the pool doubles, so a slow group delays the others only that long. Threads end
//! when they have been idle for a while.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raft_driver::internal::{HostEvent, caught};
use tokio::sync::mpsc;

use crate::host::input::LoopInput;
use crate::host::metrics::Measured;
use crate::host::shared_group::SharedGroup;

/// The time without progress after which more threads start.
const STALLED: Duration = Duration::from_millis(10);
/// The time after which an idle thread ends.
const IDLE: Duration = Duration::from_secs(10);
/// The maximum number of threads, and so of groups that can be slow at once without delaying the others.
const THREADS: usize = 256;
/// The time for which a stopping node begins further tasks. Its next start applies the rest of the log.
const LAST_TASKS: Duration = Duration::from_millis(500);

pub(crate) struct Pool {
    state: Mutex<State>,
    has_work: Condvar,
    /// Set under the lock.
    stopped_at: OnceLock<Instant>,
    inbox: mpsc::Sender<LoopInput>,
    measured: Measured,
}

struct State {
    /// The groups whose mailbox is claimed, and that no thread serves now.
    waiting: VecDeque<Arc<SharedGroup>>,
    /// The time at which a thread last took a group, or at which the first one began to wait.
    moved: Instant,
    /// The number of threads, and of those that wait for work.
    threads: usize,
    idle: usize,
    handles: Vec<JoinHandle<()>>,
}

impl Pool {
    /// Creates a pool without threads, which reports to this queue.
    pub(crate) fn new(inbox: mpsc::Sender<LoopInput>, measured: Measured) -> Arc<Pool> {
        let (waiting, handles) = Default::default();
        let state = State { waiting, moved: Instant::now(), threads: 0, idle: 0, handles };
        Arc::new(Pool {
            state: Mutex::new(state),
            has_work: Condvar::new(),
            stopped_at: OnceLock::new(),
            inbox,
            measured,
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the tasks in a group's mailbox run, or drops them if the pool has stopped.
    pub(crate) fn schedule(self: &Arc<Pool>, group: &Arc<SharedGroup>) {
        if !group.machine.mailbox.claim() {
            return;
        }
        let mut state = self.state();
        if self.stopped_at.get().is_some() {
            drop(state);
            return group.machine.mailbox.close();
        }
        if state.waiting.is_empty() {
            state.moved = Instant::now();
        }
        state.waiting.push_back(group.clone());
        if state.threads == 0 {
            self.spawn(&mut state);
        } else if state.idle > 0 {
            drop(state);
            self.has_work.notify_one();
        }
    }

    /// Starts more threads if all are stuck. Returns when to call this again, if groups wait for a thread.
    pub(crate) fn grow(self: &Arc<Pool>) -> Option<Duration> {
        let mut state = self.state();
        let unserved = state.waiting.len().checked_sub(state.idle).filter(|unserved| *unserved > 0)?;
        if state.moved.elapsed() >= STALLED && state.idle == 0 {
            for _ in 0..unserved.min(state.threads.max(1)).min(THREADS - state.threads) {
                self.spawn(&mut state);
            }
            state.moved = Instant::now();
        }
        Some(STALLED)
    }

    /// Starts a thread. If the system refuses, [`grow`](Pool::grow) tries again.
    fn spawn(self: &Arc<Pool>, state: &mut State) {
        state.handles.retain(|handle| !handle.is_finished());
        let pool = self.clone();
        if let Ok(handle) = thread::Builder::new().name("apply".to_owned()).spawn(move || pool.serve()) {
            state.threads += 1;
            state.handles.push(handle);
        }
    }

    /// Runs a long job on a thread of its own, for which [`stop`](Pool::stop) waits too.
    pub(crate) fn run_aside(&self, name: &str, job: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let handle = thread::Builder::new().name(name.to_owned()).spawn(job)?;
        let mut state = self.state();
        state.handles.retain(|handle| !handle.is_finished());
        state.handles.push(handle);
        Ok(())
    }

    fn serve(&self) {
        let mut unfinished = None;
        while let Some(group) = self.next(unfinished.take()) {
            unfinished = self.run_task(&group).then_some(group);
        }
    }

    /// Runs the tasks of a group on this thread, unless another one has claimed them.
    pub(crate) fn run_here(&self, group: &SharedGroup) {
        if group.machine.mailbox.claim() {
            while self.run_task(group) {}
        }
    }

    /// Runs the next task of a claimed mailbox. Returns whether another waits, or else gives up the claim.
    fn run_task(&self, group: &SharedGroup) -> bool {
        if self.stopped_at.get().is_some_and(|at| at.elapsed() > LAST_TASKS) {
            group.machine.mailbox.close();
        }
        let start = group.machine.mailbox.applies_next().then(Instant::now);
        let ran = caught(|| {
            group.machine.run_next();
            Ok(())
        });
        if let Some(start) = start {
            self.measured.apply(start.elapsed());
        }
        // Sending fails only if the event loop has ended.
        if let Err(reason) = ran {
            group.machine.mailbox.close();
            let _ = self.inbox.blocking_send(LoopInput::Failed(reason));
        } else if group.machine.mailbox.must_wake() {
            let _ = self.inbox.blocking_send(LoopInput::Event(HostEvent::Applied(group.id)));
        }
        group.readers.give_way();
        group.machine.mailbox.keep_claim()
    }

    /// Returns the group whose turn it is, or `None` if this thread must end. The `unfinished` one goes last.
    fn next(&self, unfinished: Option<Arc<SharedGroup>>) -> Option<Arc<SharedGroup>> {
        let mut state = self.state();
        state.waiting.extend(unfinished);
        state.idle += 1;
        let waited = self
            .has_work
            .wait_timeout_while(state, IDLE, |it| it.waiting.is_empty() && self.stopped_at.get().is_none());
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.idle -= 1;
        state.moved = Instant::now();
        let group = state.waiting.pop_front();
        state.threads -= usize::from(group.is_none());
        group
    }

    /// Waits until the tasks that are scheduled have run or are dropped, and ends the threads.
    pub(crate) fn stop(&self) {
        let mut state = self.state();
        self.stopped_at.get_or_init(Instant::now);
        let handles = std::mem::take(&mut state.handles);
        drop(state);
        self.has_work.notify_all();
        handles.into_iter().for_each(|handle| drop(handle.join()));
    }
}
