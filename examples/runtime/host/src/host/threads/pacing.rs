//! Slows down the thread that writes a snapshot to a file.
//!
//! A snapshot contains the whole state, and clients wait for the log. So the log has most of the disk's time:
//! the thread pauses after each part while the log is under load. The pauses have a limit, because the log
//! can't be compacted until the snapshot is complete.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use raft_driver::internal::Pace;

/// The time that a part of the snapshot takes, at least.
const PART: Duration = Duration::from_millis(10);
/// The longest pause after a part, as a multiple of the time that it took.
const PAUSE: u32 = 8;
/// The longest time for all pauses.
const MOST_PAUSES: Duration = Duration::from_secs(30);
/// The load is heavy if the log is busy for one part in this many of a pause.
const HEAVY: u32 = 4;
/// The time that the next part takes if the load was light.
const LONG_PART: Duration = Duration::from_millis(100);
/// The interval between two looks at the log.
const LOOK: Duration = Duration::from_millis(20);

/// Decides when to pause. It judges the load only during pauses, because the snapshot slows down the log.
#[derive(Default)]
struct Pacer {
    /// The time that writing took since the last pause.
    took: Duration,
    /// The duration of all pauses.
    paused: Duration,
    is_light: bool,
}

impl Pacer {
    /// Notes a write of this duration. Returns whether a pause begins.
    fn on_written(&mut self, took: Duration) -> bool {
        self.took += took;
        self.took >= if self.is_light { LONG_PART } else { PART }
    }

    /// Returns whether a pause continues that has `lasted` this long, of which the log was `busy` for a part.
    fn continues(&mut self, lasted: Duration, busy: Duration) -> bool {
        self.is_light = busy * HEAVY < lasted;
        let continues = !self.is_light && lasted < self.took * PAUSE && self.paused + lasted < MOST_PAUSES;
        if !continues {
            (self.took, self.paused) = (Duration::ZERO, self.paused + lasted);
        }
        continues
    }
}

/// Pauses while the log is under load.
pub(crate) struct Yielding<L> {
    /// Returns the total time for which the log has been busy, or `None` if the node has stopped.
    load: L,
    pacer: Pacer,
}

impl<L> Yielding<L> {
    pub(crate) fn new(load: L) -> Yielding<L> {
        Yielding { load, pacer: Pacer::default() }
    }
}

impl<L: Fn() -> Option<Duration>> Pace for Yielding<L> {
    fn write(&mut self, to: &mut dyn Write, bytes: &[u8]) -> io::Result<usize> {
        let load = || (self.load)().ok_or_else(|| io::Error::other("the node has stopped"));
        // A snapshot that mostly computes never reaches a pause.
        load()?;
        let start = Instant::now();
        let written = to.write(bytes)?;
        if self.pacer.on_written(start.elapsed()) {
            let (start, before, mut lasted) = (Instant::now(), load()?, Duration::ZERO);
            while self.pacer.continues(lasted, load()?.saturating_sub(before)) {
                std::thread::sleep(LOOK);
                lasted = start.elapsed();
            }
        }
        Ok(written)
    }

    fn is_cancelled(&self) -> bool {
        (self.load)().is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the milliseconds of all pauses in a snapshot. `percent` has the load in each of its seconds.
    fn pauses(percent: &[u32]) -> u128 {
        let (mut pacer, mut all) = (Pacer::default(), Duration::ZERO);
        for percent in percent.iter().flat_map(|percent| [*percent; 1000]) {
            let (pauses, mut lasted) = (pacer.on_written(Duration::from_millis(1)), Duration::ZERO);
            while pauses && pacer.continues(lasted, lasted * percent / 100) {
                lasted += LOOK;
            }
            all += lasted;
        }
        all.as_millis()
    }

    #[test]
    fn a_snapshot_yields_only_to_a_heavy_load_and_for_a_limited_time() {
        assert_eq!([0, 20, 25, 100].map(|percent| pauses(&[percent])), [200, 200, 8_000, 8_000]);
        assert!((8_000..9_500).contains(&pauses(&[10, 100, 10])));
        assert_eq!(pauses(&[100; 10]), MOST_PAUSES.as_millis());
        assert!(Yielding::new(|| None).write(&mut io::sink(), b"x").is_err());
    }
}
