//! Measures the links to a majority with reads, while writes wait.
//!
//! The confirmation of a read takes the way of a write, but on the control lane. So it meets the delay of the
//! links, and no backlog of any node.

use std::time::Duration;

use super::meter::MAX_DELAY;
use crate::fixed_time::FEW_BYTES;

#[derive(Debug, Default)]
pub(super) struct RoundTrip {
    /// The times at which the last read began, and the last confirmed one.
    asked_at: Duration,
    echo: Duration,
    time: Duration,
}

impl RoundTrip {
    pub(super) fn time(&self) -> Duration {
        self.time
    }

    /// Returns whether to begin a read now. A read may be lost, so none waits for an earlier one.
    pub(super) fn take_due(&mut self, now: Duration) -> bool {
        let is_due = now >= self.asked_at + MAX_DELAY;
        if is_due {
            self.asked_at = now;
        }
        is_due
    }

    /// Takes the time at which the last confirmed read began, the bytes in flight, and the `max` time that a
    /// link can explain. Returns whether that read is news.
    pub(super) fn on_echo(&mut self, echo: Duration, bytes: usize, max: Duration, now: Duration) -> bool {
        let is_news = echo != self.echo;
        if is_news {
            // On a transport with a single lane, a read does wait behind the backlog, which would then allow
            // for an ever longer one.
            let longest = if bytes < FEW_BYTES { Duration::MAX } else { max };
            (self.echo, self.time) = (echo, now.saturating_sub(echo).min(longest));
        }
        is_news
    }

    /// Notes the whole time of a write, which includes the round trip.
    pub(super) fn on_finished(&mut self, latency: Duration) {
        self.time = self.time.min(latency);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_is_that_of_the_last_confirmed_read_although_reads_overlap_or_are_lost() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..50 {
            let (mut trip, mut reads, mut echo) = (RoundTrip::default(), Vec::new(), Duration::ZERO);
            let (delay, bytes) = (Duration::from_millis(10 * rng.u64(1..200)), rng.usize(..2 * FEW_BYTES));
            let max = Duration::from_millis(rng.u64(100..2_000));
            let expected = if bytes < FEW_BYTES { delay } else { delay.min(max) };
            for now in (0..2_000).map(|step| Duration::from_millis(10 * step)) {
                if trip.take_due(now) {
                    reads.push(now);
                }
                if reads.iter().any(|began| *began + delay == now) && rng.bool() {
                    echo = now - delay;
                }
                trip.on_echo(echo, bytes, max, now);
                assert_eq!(trip.time(), if echo.is_zero() { Duration::ZERO } else { expected });
            }
            assert!(reads.windows(2).all(|pair| pair[1] - pair[0] == MAX_DELAY) && !echo.is_zero());
        }
    }
}
