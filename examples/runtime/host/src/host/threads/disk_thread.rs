//! The thread that runs the log's writer, and whose work another thread may do while it is idle.
//!
//! It sends the votes and acknowledgements that a write releases, so that they don't wait for the event loop.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};

use raft_driver::internal::{HostEvent, LogQueue, PeerEvent, caught};
use tokio::sync::mpsc;

use crate::host::input::LoopInput;
use crate::host::metrics::{Measured, Unfinished};
use crate::transport::Transport;

pub(crate) struct DiskWriter {
    pub(crate) queue: Arc<LogQueue>,
    pub(crate) transport: Arc<Transport>,
    pub(crate) inbox: mpsc::Sender<LoopInput>,
    pub(crate) peers: mpsc::Sender<PeerEvent>,
    pub(crate) measured: Measured,
    /// The write that waits for space.
    pub(crate) stalled: Option<Unfinished>,
}

impl DiskWriter {
    /// Writes until the queue is empty or stalls.
    ///
    /// # Errors
    /// Returns the reason if data couldn't be written.
    pub(crate) fn write_queued(&mut self) -> Result<(), String> {
        while self.queue.has_work() {
            let unfinished = self.stalled.take().unwrap_or_else(|| self.measured.begin_write());
            let mut written = self.queue.write_next().map_err(|failure| failure.to_string())?;
            self.stalled = written.is_stalled.then_some(unfinished);
            if !written.messages.is_empty() {
                for (group, message) in written.messages.drain(..) {
                    for peer in self.transport.send(group, [message]) {
                        let _ = self.peers.blocking_send(PeerEvent::Dropped(group, peer));
                    }
                }
                self.transport.flush();
            }
            if let Some(took) = written.sync_time {
                self.measured.flush(took);
            }
            written.batches.clear();
            // Sending fails only if the event loop has stopped.
            let _ = self.inbox.blocking_send(LoopInput::Event(HostEvent::Written(Box::new(written))));
        }
        Ok(())
    }
}

/// The writer, or the reason why nothing is written any more. Its lock keeps the results in order.
type Writer = Result<DiskWriter, String>;

/// A handle to the thread, which ends when this is dropped.
pub(crate) struct DiskThread {
    wake: SyncSender<()>,
    writer: Arc<Mutex<Writer>>,
}

impl DiskThread {
    /// Returns the handle, and the function for the thread, which returns the reason if a write fails.
    pub(crate) fn new(writer: DiskWriter) -> (Arc<DiskThread>, impl FnOnce() -> Result<(), String>) {
        let ((wake, woken), writer) = (sync_channel(1), Arc::new(Mutex::new(Ok(writer))));
        let handle = Arc::new(DiskThread { wake, writer: writer.clone() });
        (handle, move || {
            let lock = || writer.lock().unwrap_or_else(PoisonError::into_inner);
            let mut is_open = true;
            while attempt(&mut lock()) && is_open {
                is_open = woken.recv().is_ok();
            }
            let last = std::mem::replace(&mut *lock(), Err("the disk thread has ended".to_owned()))?;
            last.queue.close().map_err(|failure| failure.to_string())
        })
    }

    /// Lets the thread write the queued tasks.
    pub(crate) fn wake(&self) {
        // If this fails, the thread has ended or will look at the queue anyway.
        let _ = self.wake.try_send(());
    }

    /// Writes the queued tasks on this thread, unless another one is writing.
    pub(crate) fn write_here(&self) {
        // The disk thread reports a failure.
        if !self.writer.try_lock().is_ok_and(|mut writer| attempt(&mut writer)) {
            self.wake();
        }
    }
}

/// Writes, unless an earlier write has failed. Returns whether it has succeeded.
fn attempt(writer: &mut Writer) -> bool {
    if let Ok(open) = writer
        && let Err(reason) = caught(|| open.write_queued())
    {
        *writer = Err(reason);
    }
    writer.is_ok()
}
