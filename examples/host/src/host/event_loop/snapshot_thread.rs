//! Writes a snapshot to a file, on a thread of its own.
//!
//! A snapshot contains the whole state, and clients wait for the log. So the log has most of the disk's time:
//! the thread pauses after each part while the log is being written. The pauses have a limit, because the log
//! can't be compacted until the snapshot is complete.

use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use raft_driver::disk::SnapshotStore;
use raft_driver::disk::snapshot::SnapshotError;
use raft_driver::driver::SnapshotJob;
use raft_proto::Snapshot;

use crate::host::metrics::Measured;

/// The time that a part of the snapshot takes, at least.
const PART: Duration = Duration::from_millis(10);
/// The longest pause after a part, as a multiple of the time that it took.
const PAUSE: u32 = 8;
/// The longest time for all pauses.
const MOST_PAUSES: Duration = Duration::from_secs(30);
/// A pause ends once the log hasn't been written for this long.
const IDLE: Duration = Duration::from_millis(30);
/// The interval between two looks at the log.
const LOOK: Duration = Duration::from_millis(10);

/// Writes the snapshot, and returns it or the reason for the failure. Gives up when the node `has_stopped`.
pub(super) fn write(
    job: SnapshotJob,
    snapshots: &SnapshotStore,
    measured: &Measured,
    has_stopped: impl Fn() -> bool,
) -> Result<Snapshot, String> {
    let make = || {
        let mut file = snapshots.create(job.metadata, job.book.encode())?;
        let idle = || (!has_stopped()).then(|| measured.idle_disk());
        (job.write)(&mut Yielding { to: &mut file, idle, took: Duration::ZERO, left: MOST_PAUSES })?;
        file.finish()
    };
    let made: Result<Snapshot, SnapshotError> = catch_unwind(AssertUnwindSafe(make))
        .unwrap_or_else(|_| Err(io::Error::other("writing the state panicked").into()));
    made.map_err(|error| error.to_string())
}

/// A writer that pauses while others use the disk.
struct Yielding<W, I> {
    to: W,
    /// Returns how long the others haven't used it, or `None` if the node has stopped.
    idle: I,
    /// The time that writing took since the last pause.
    took: Duration,
    /// The time that is left for pauses.
    left: Duration,
}

impl<W, I: Fn() -> Option<Duration>> Yielding<W, I> {
    fn pause(&mut self) -> io::Result<()> {
        let start = Instant::now();
        let longest = self.left.min(self.took * PAUSE);
        let idle = || (self.idle)().ok_or_else(|| io::Error::other("the node has stopped"));
        while idle()? < IDLE && start.elapsed() < longest {
            std::thread::sleep(LOOK);
        }
        self.left = self.left.saturating_sub(start.elapsed());
        Ok(())
    }
}

impl<W: Write, I: Fn() -> Option<Duration>> Write for Yielding<W, I> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let start = Instant::now();
        let written = self.to.write(bytes)?;
        self.took += start.elapsed();
        if self.took >= PART {
            self.pause()?;
            self.took = Duration::ZERO;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Pauses after a part that took a second. Returns how often it looked at the disk.
    fn looks(idle: Duration, left: Duration) -> u32 {
        let looks = Cell::new(0);
        let idle = || {
            looks.set(looks.get() + 1);
            Some(idle)
        };
        Yielding { to: io::sink(), idle, took: SECOND, left }.pause().unwrap();
        looks.get()
    }

    #[test]
    fn a_pause_lasts_while_the_log_is_written_and_the_snapshot_has_time() {
        assert_eq!(looks(IDLE, SECOND), 1);
        // The log was written since the last look, or is being written.
        assert!(looks(LOOK / 2, SECOND / 5) > 1);
        assert!(looks(Duration::ZERO, SECOND / 5) > 1);
        assert_eq!(looks(Duration::ZERO, Duration::ZERO), 1);
        assert!(Yielding { to: io::sink(), idle: || None, took: SECOND, left: SECOND }.write(b"x").is_err());
    }
}
