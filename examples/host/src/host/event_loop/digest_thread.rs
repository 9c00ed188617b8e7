//! Computes the digests of all groups, one at a time.

use std::io;
use std::sync::mpsc::{Sender, channel};

use raft_driver::driver::DigestJob;
use raft_driver::{GroupId, Machine};
use tokio::sync::mpsc;

use crate::host::error::caught;
use crate::host::input::Input;
use crate::host::pool::Pool;
use crate::host::request::Request;

/// A thread that starts with the first job, and ends when this is dropped. Each group has at most one job.
#[derive(Default)]
pub(in crate::host) struct DigestThread(Option<Sender<(GroupId, DigestJob)>>);

impl DigestThread {
    /// Queues a job, whose result goes to `inbox`.
    ///
    /// # Errors
    /// Returns an error if the thread can't be started.
    pub(super) fn push<M: Machine>(
        &mut self,
        id: GroupId,
        job: DigestJob,
        pool: &Pool<M>,
        inbox: &mpsc::Sender<Input<M>>,
    ) -> io::Result<()> {
        let jobs = match &self.0 {
            Some(jobs) => jobs,
            None => {
                let ((jobs, queued), inbox) = (channel(), inbox.clone());
                pool.run_aside("digest", move || queued.iter().for_each(|(id, job)| run(id, job, &inbox)))?;
                self.0.insert(jobs)
            }
        };
        jobs.send((id, job)).map_err(|_| io::Error::other("the digest thread has ended"))
    }
}

fn run<M: Machine>(id: GroupId, job: DigestJob, inbox: &mpsc::Sender<Input<M>>) {
    let mut hash = 0;
    let ran = caught(|| {
        hash = job.run(|| inbox.is_closed()).map_err(|error| error.to_string())?;
        Ok(())
    });
    let made = ran.map(|()| hash).map_err(io::Error::other);
    // Sending fails only if the event loop has ended.
    let _ = inbox.blocking_send(Input::Request(id, Request::with(|driver| driver.digest_made(made))));
}
