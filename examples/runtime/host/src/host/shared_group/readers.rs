//! Lets reads wait for a busy state machine without blocking their threads.
//!
//! Such reads aren't in the queue of the machine's lock, so batches that follow each other could shut them
//! out forever. Therefore the pool pauses between two tasks for reads that are overdue. A busy runtime
//! may not poll them within that pause, so it grows with their wait.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::time::timeout;

/// The wait after which a read is overdue, and the pool's longest pause at first. Reads also try again at
/// this interval, because not every holder of the lock notifies them.
const PERIOD: Duration = Duration::from_millis(10);
/// A read asks for a pause of its wait divided by this, up to a limit.
const WAIT_DIVISOR: u32 = 4;
const MAX_PAUSE: Duration = Duration::from_millis(200);
const PAUSE_STEP: Duration = Duration::from_micros(50);

#[derive(Default)]
pub(crate) struct Readers {
    unlocked: Notify,
    overdue: AtomicUsize,
    /// The next pause that the reads have asked for. One that is no longer polled stops asking.
    pause_millis: AtomicU64,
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
            let pause = (start.elapsed() / WAIT_DIVISOR).min(MAX_PAUSE);
            if pause > PERIOD {
                self.pause_millis.fetch_max(pause.as_millis() as u64, Ordering::Relaxed);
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
        let pause = Duration::from_millis(self.pause_millis.swap(0, Ordering::Relaxed)).max(PERIOD);
        let mut start = None;
        while self.overdue.load(Ordering::Relaxed) > 0
            && start.get_or_insert_with(Instant::now).elapsed() < pause
        {
            std::thread::sleep(PAUSE_STEP);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[tokio::test]
    async fn a_read_that_has_waited_long_gets_one_long_pause() {
        let readers = Readers::default();
        let mut read = pin!(readers.wait(|| None::<()>));
        assert!(timeout(PERIOD * 40, &mut read).await.is_err());
        let start = Instant::now();
        readers.give_way();
        assert!(start.elapsed() >= PERIOD * 5);
        assert_eq!(readers.pause_millis.load(Ordering::Relaxed), 0);
    }
}
