//! The threads for a node's long jobs. Digests share one, and so does the upkeep of the files. Any other job
//! has its own, but only a few snapshots are written at a time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

use raft_driver::internal::HostEvent;
use raft_driver::node::{Job, JobKind};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::pacing::Yielding;
use super::pool::Pool;
use crate::host::input::LoopInput;
use crate::host::metrics::Measured;

/// The maximum number of snapshots in progress. Groups with equal loads all take theirs at the same moment.
const SNAPSHOTS: usize = 8;

/// A job, with its permit if it is a snapshot.
type Admitted = (Job, Option<OwnedSemaphorePermit>);

/// The shared threads start with their first job, and end when this is dropped.
pub(crate) struct Workers {
    snapshots: VecDeque<Job>,
    permits: Arc<Semaphore>,
    waiting: VecDeque<Admitted>,
    digest: Option<Sender<Admitted>>,
    upkeep: Option<Sender<Admitted>>,
    pool: Arc<Pool>,
    inbox: mpsc::Sender<LoopInput>,
    measured: Measured,
}

impl Workers {
    pub(crate) fn new(pool: Arc<Pool>, inbox: mpsc::Sender<LoopInput>, measured: Measured) -> Workers {
        Workers {
            snapshots: VecDeque::new(),
            permits: Arc::new(Semaphore::new(SNAPSHOTS)),
            waiting: VecDeque::new(),
            digest: None,
            upkeep: None,
            pool,
            inbox,
            measured,
        }
    }

    pub(crate) fn push(&mut self, job: Job) {
        if job.kind() == JobKind::Snapshot {
            self.snapshots.push_back(job);
        } else {
            self.waiting.push_back((job, None));
        }
    }

    /// Passes the jobs to their threads. If the system refuses a thread, the next call tries again.
    pub(crate) fn dispatch(&mut self) {
        while !self.snapshots.is_empty()
            && let Ok(permit) = self.permits.clone().try_acquire_owned()
        {
            self.waiting.extend(self.snapshots.pop_front().map(|job| (job, Some(permit))));
        }
        while let Some((job, permit)) = self.waiting.pop_front() {
            let mut own = None;
            let (name, thread) = match job.kind() {
                JobKind::Digest => ("digest", &mut self.digest),
                JobKind::Upkeep => ("verify", &mut self.upkeep),
                JobKind::Cleanup => ("cleanup", &mut own),
                _ => ("snapshot", &mut own),
            };
            if thread.is_none() {
                let ((jobs, queued), inbox, measured) =
                    (channel::<Admitted>(), self.inbox.clone(), self.measured.clone());
                let run = move || {
                    for (job, permit) in queued {
                        let mut pace = Yielding::new(|| (!inbox.is_closed()).then(|| measured.log_load()));
                        let done = Box::new(job.run_paced(&mut pace));
                        // The turn for this result begins the next snapshot.
                        drop(permit);
                        // Sending fails only if the event loop has ended.
                        let _ = inbox.blocking_send(LoopInput::Event(HostEvent::Done(done)));
                    }
                };
                *thread = self.pool.run_aside(name, run).ok().map(|()| jobs);
            }
            match thread {
                Some(jobs) => drop(jobs.send((job, permit))),
                None => return self.waiting.push_front((job, permit)),
            }
        }
    }
}
