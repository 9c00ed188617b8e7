//! The threads for a node's long jobs. Digests share one, and so does the upkeep of the files. Any other job
//! has its own.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

use raft_driver::Machine;
use raft_driver::internal::Event;
use raft_driver::node::{Job, JobKind};
use tokio::sync::mpsc;

use super::pacing::Yielding;
use super::pool::Pool;
use crate::host::input::Input;
use crate::host::metrics::Measured;

/// The shared threads start with their first job, and end when this is dropped.
pub(crate) struct Workers<M: Machine> {
    waiting: VecDeque<Job>,
    digest: Option<Sender<Job>>,
    upkeep: Option<Sender<Job>>,
    pool: Arc<Pool<M>>,
    inbox: mpsc::Sender<Input<M>>,
    measured: Measured,
}

impl<M: Machine> Workers<M> {
    pub(crate) fn new(pool: Arc<Pool<M>>, inbox: mpsc::Sender<Input<M>>, measured: Measured) -> Workers<M> {
        Workers { waiting: VecDeque::new(), digest: None, upkeep: None, pool, inbox, measured }
    }

    pub(crate) fn push(&mut self, job: Job) {
        self.waiting.push_back(job);
    }

    /// Passes the jobs to their threads. If the system refuses a thread, the next call tries again.
    pub(crate) fn dispatch(&mut self) {
        while let Some(job) = self.waiting.pop_front() {
            let mut own = None;
            let (name, thread) = match job.kind() {
                JobKind::Digest => ("digest", &mut self.digest),
                JobKind::Upkeep => ("verify", &mut self.upkeep),
                JobKind::Cleanup => ("cleanup", &mut own),
                _ => ("snapshot", &mut own),
            };
            if thread.is_none() {
                let ((jobs, queued), inbox, measured) =
                    (channel::<Job>(), self.inbox.clone(), self.measured.clone());
                let run = move || {
                    for job in queued {
                        let mut pace = Yielding::new(|| (!inbox.is_closed()).then(|| measured.log_load()));
                        // Sending fails only if the event loop has ended.
                        let _ = inbox
                            .blocking_send(Input::Event(Event::Done(Box::new(job.run_paced(&mut pace)))));
                    }
                };
                *thread = self.pool.run_aside(name, run).ok().map(|()| jobs);
            }
            match thread {
                Some(jobs) => drop(jobs.send(job)),
                None => return self.waiting.push_front(job),
            }
        }
    }
}
