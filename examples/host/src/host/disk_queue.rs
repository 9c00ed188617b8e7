//! The queue of the [disk thread](super::disk_thread), whose work another thread may do while it is idle.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use raft_driver::Machine;

use super::disk_thread::{DiskThread, Job, RETRY};
use super::error::caught;

/// The state of the disk thread, or the reason why nothing is written any more.
type Writer<M> = Result<DiskThread<M>, String>;

const ENDED: &str = "the disk thread has ended";

/// The sending end. The disk thread ends when this is dropped.
pub(super) struct DiskQueue<M: Machine> {
    jobs: Sender<Vec<Job>>,
    wake: SyncSender<()>,
    writer: Arc<Mutex<Writer<M>>>,
}

impl<M: Machine> DiskQueue<M> {
    /// Returns the queue, and the function for the thread, which returns the reason if a write fails.
    pub(super) fn new(
        jobs: Sender<Vec<Job>>,
        thread: DiskThread<M>,
    ) -> (Arc<DiskQueue<M>>, impl FnOnce() -> Result<(), String>) {
        let ((wake, woken), writer) = (sync_channel(1), Arc::new(Mutex::new(Ok(thread))));
        let queue = Arc::new(DiskQueue { jobs, wake, writer: writer.clone() });
        (queue, move || run(&writer, &woken))
    }

    /// Queues a job, and wakes the disk thread.
    pub(super) fn send(&self, job: Job) {
        // Sending fails only if the node is stopping.
        let _ = self.jobs.send(vec![job]);
        self.wake();
    }

    /// Lets the disk thread write the queued jobs.
    pub(super) fn wake(&self) {
        // If this fails, the thread has ended or will look at the queue anyway.
        let _ = self.wake.try_send(());
    }

    /// Writes the queued jobs on this thread, unless another one is writing.
    pub(super) fn write_here(&self) {
        // The disk thread reports a failure.
        if !self.writer.try_lock().is_ok_and(|mut writer| attempt(&mut writer, DiskThread::write_queued)) {
            self.wake();
        }
    }
}

/// Writes, unless an earlier write has failed. Returns whether it has succeeded.
fn attempt<M: Machine>(writer: &mut Writer<M>, write: fn(&mut DiskThread<M>) -> Result<(), String>) -> bool {
    if let Ok(thread) = writer
        && let Err(reason) = caught(|| write(thread))
    {
        *writer = Err(reason);
    }
    writer.is_ok()
}

fn run<M: Machine>(writer: &Mutex<Writer<M>>, woken: &Receiver<()>) -> Result<(), String> {
    let lock = || -> MutexGuard<'_, _> { writer.lock().unwrap_or_else(PoisonError::into_inner) };
    lock().iter_mut().for_each(DiskThread::look_for_space);
    let (mut is_open, mut stored_at) = (true, Instant::now());
    while attempt(&mut lock(), DiskThread::write_queued) && is_open {
        if let Some(left) = RETRY.checked_sub(stored_at.elapsed()) {
            is_open = woken.recv_timeout(left) != Err(RecvTimeoutError::Disconnected);
        } else {
            attempt(&mut lock(), DiskThread::store_commits);
            stored_at = Instant::now();
        }
    }
    std::mem::replace(&mut *lock(), Err(ENDED.to_owned()))?.close()
}
