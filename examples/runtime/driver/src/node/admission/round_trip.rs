//! Measures the links to a majority with reads, while writes wait.
//!
//! The confirmation of a read takes the way of a write, but on the control lane. So it meets the delay of the
//! links, and no backlog of any node.

use std::time::Duration;

use super::meter::MAX_DELAY;

#[derive(Debug, Default)]
pub(super) struct RoundTrip {
    /// The times at which the last read began, and the last confirmed one.
    asked_at: Duration,
    echo: Duration,
    /// The time of that read, or of any quicker write. The first write stands in until there is a read.
    time: Option<Duration>,
}

impl RoundTrip {
    /// Returns the round trip. Without evidence, the link may be long.
    pub(super) fn time(&self) -> Duration {
        self.time.unwrap_or(MAX_DELAY)
    }

    pub(super) fn is_known(&self) -> bool {
        self.time.is_some()
    }

    /// Returns whether to begin a read now. A read may be lost, so none waits for an earlier one.
    pub(super) fn take_due(&mut self, now: Duration) -> bool {
        let is_due = now >= self.asked_at + MAX_DELAY;
        if is_due {
            self.asked_at = now;
        }
        is_due
    }

    /// Takes the time at which the last confirmed read began. That read raises the round trip to `max` at
    /// most: on a transport with a single lane, it waits behind the backlog, which would then allow for an
    /// ever longer one.
    pub(super) fn on_echo(&mut self, echo: Duration, max: Duration, now: Duration) {
        if echo != self.echo {
            (self.echo, self.time) =
                (echo, Some(now.saturating_sub(echo).min(max.max(self.time.unwrap_or_default()))));
        }
    }

    /// Notes the whole time of a write, which includes the round trip.
    pub(super) fn on_finished(&mut self, latency: Duration) {
        self.time = Some(self.time.map_or(latency, |time| time.min(latency)));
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
            let [delay, max] = [(); 2].map(|()| Duration::from_millis(10 * rng.u64(1..200)));
            for now in (0..2_000).map(|step| Duration::from_millis(10 * step)) {
                if trip.take_due(now) {
                    reads.push(now);
                }
                if reads.iter().any(|began| *began + delay == now) && rng.bool() {
                    echo = now - delay;
                }
                trip.on_echo(echo, max, now);
                assert_eq!(trip.time(), if echo.is_zero() { MAX_DELAY } else { delay.min(max) });
            }
            assert!(reads.windows(2).all(|pair| pair[1] - pair[0] == MAX_DELAY) && !echo.is_zero());
        }
    }

    #[test]
    fn the_first_write_sets_the_time_and_later_ones_only_lower_it() {
        let [max, quick, slow, slower] = [1, 2, 3, 4].map(Duration::from_secs);
        let mut trip = RoundTrip::default();
        let times = [slow, slower, quick].map(|latency| {
            trip.on_finished(latency);
            trip.time()
        });
        assert_eq!(times, [slow, slow, quick]);
        trip.on_echo(slow, max, slow + slower);
        assert_eq!(trip.time(), quick, "a slow read doesn't lower the time to its own bound");
    }
}
