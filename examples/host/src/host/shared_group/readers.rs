//! Lets reads wait for a busy state machine without blocking their threads.
//!
//! Such reads aren't in the queue of the machine's lock, so batches that follow each other could shut them
//! out forever. Therefore the pool pauses between two tasks for reads that are overdue.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::time::timeout;

/// The wait after which a read is overdue, and the pool's longest pause. Reads also try again at this
/// interval, because not every holder of the lock notifies them.
const PERIOD: Duration = Duration::from_millis(10);
const PAUSE_STEP: Duration = Duration::from_micros(50);

#[derive(Default)]
pub(crate) struct Readers {
    unlocked: Notify,
    overdue: AtomicUsize,
}

/// Counts an overdue read until it ends or is cancelled.
struct Overdue<'a>(&'a AtomicUsize);

impl Drop for Overdue<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Readers {
    /// Repeats an attempt whenever the state machine may be free, until it returns a result.
    pub(crate) async fn wait<T>(&self, mut attempt: impl FnMut() -> Option<T>) -> T {
        let (start, mut overdue) = (Instant::now(), None);
        loop {
            let unlocked = self.unlocked.notified();
            if let Some(result) = attempt() {
                return result;
            }
            if overdue.is_none() && start.elapsed() >= PERIOD {
                self.overdue.fetch_add(1, Ordering::Relaxed);
                overdue = Some(Overdue(&self.overdue));
            }
            let _ = timeout(PERIOD, unlocked).await;
        }
    }

    /// Wakes the next read of a machine that serves one at a time.
    pub(crate) fn wake_next(&self) {
        self.unlocked.notify_one();
    }

    /// Wakes all reads, and blocks for a moment while some are overdue.
    pub(crate) fn give_way(&self) {
        self.unlocked.notify_waiters();
        let mut start = None;
        while self.overdue.load(Ordering::Relaxed) > 0
            && start.get_or_insert_with(Instant::now).elapsed() < PERIOD
        {
            std::thread::sleep(PAUSE_STEP);
        }
    }
}
