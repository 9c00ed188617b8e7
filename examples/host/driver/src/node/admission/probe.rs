//! Times a stage that writes pass in order, such as their commit, for one write at a time.
//!
//! While several clients keep writing, no write is alone. So a [meter](super::meter) would never learn that a
//! link or a sync has become slower, and would mistake that delay for a backlog. But a few bytes are no
//! backlog for a link or a disk, however many writes they belong to.

use std::time::Duration;

/// The bytes that even a link of 50 kB/s passes in a third of a second. With more, the backlog of such a link
/// would count as its delay, and grow.
pub(super) const FEW_BYTES: usize = 16 << 10;

#[derive(Debug, Default)]
pub(super) struct Probe {
    /// The number of the write that is being timed, and its start.
    timed: Option<(u64, Duration)>,
    /// The time of the stage without a backlog: the shortest since it held only few bytes.
    time: Duration,
}

impl Probe {
    pub(super) fn time(&self) -> Duration {
        self.time
    }

    /// Takes the numbers of the last writes that have entered and left the stage, and the bytes in it.
    pub(super) fn follow(&mut self, [entered, left]: [u64; 2], bytes: usize, now: Duration) {
        if let Some((_, start)) = self.timed.take_if(|(number, _)| *number <= left) {
            self.time = if bytes < FEW_BYTES { now - start } else { self.time.min(now - start) };
        }
        if self.timed.is_none() && entered > left {
            self.timed = Some((entered, now));
        }
    }

    /// Notes the whole time of a write, which includes the stage.
    pub(super) fn on_finished(&mut self, latency: Duration) {
        self.time = self.time.min(latency);
    }

    /// Gives up the timed write, because its end would be seen late.
    pub(super) fn cancel(&mut self) {
        self.timed = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Passes a write in each millisecond through a stage that takes `delay` of them.
    fn pass(probe: &mut Probe, delay: u64, bytes: usize) -> u64 {
        probe.cancel();
        for now in delay..3 * delay {
            probe.follow([now, now - delay], bytes, Duration::from_millis(now));
        }
        probe.time().as_millis() as u64
    }

    #[test]
    fn the_time_follows_the_delay_but_many_bytes_can_only_lower_it() {
        let (mut rng, mut probe, mut expected) = (fastrand::Rng::with_seed(1), Probe::default(), 0);
        for _ in 0..200 {
            let (delay, bytes) = (rng.u64(1..2_000), rng.usize(..2 * FEW_BYTES));
            expected = if bytes < FEW_BYTES { delay } else { delay.min(expected) };
            assert_eq!(pass(&mut probe, delay, bytes), expected);
        }
    }
}
