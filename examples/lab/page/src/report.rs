//! A node's part of a frame.

use std::time::{Duration, Instant};

use crate::view::{Message, Writes};
use hdrhistogram::Histogram;
use raft_status::Status;
use serde::{Deserialize, Serialize};

/// The state of a node. All times are in seconds since the start of its process.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The time of the report.
    pub now: f64,
    /// The length of a tick.
    pub tick_ms: u64,
    /// The node's state.
    pub status: Status,
    /// The messages that the node has sent since the previous report.
    pub sent: Vec<Sent>,
    /// The marks and times of the received messages.
    pub received: Vec<(u64, f64)>,
    /// The clients' writes to this node in the last second.
    pub writes: Writes,
}

/// A message that the node has sent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sent {
    /// Identifies the message for its receiver: see `mark` in `raft_host::Sent`.
    pub mark: u64,
    /// By how much a fault delays it.
    pub delay: f64,
    /// The message, without the time of its arrival.
    pub message: Message,
}

/// Measures the writes of each second.
#[derive(Debug)]
pub struct Meter {
    since: Instant,
    /// The latencies in microseconds. `None` if the histogram can't be created, which can't happen with
    /// these constant bounds.
    current: Option<Histogram<u64>>,
    last: Writes,
}

/// The highest latency that is told apart, in microseconds.
const SLOWEST: u64 = 60_000_000;

impl Meter {
    /// Starts to measure.
    pub fn new(now: Instant) -> Meter {
        let current = Histogram::new_with_bounds(1, SLOWEST, 2).ok();
        Meter { since: now, current, last: Writes::default() }
    }

    /// Notes a write that took this long.
    pub fn record(&mut self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(SLOWEST);
        if let Some(current) = &mut self.current {
            current.saturating_record(micros.clamp(1, SLOWEST));
        }
    }

    /// Returns the writes of the last full second.
    pub fn read(&mut self, now: Instant) -> Writes {
        let seconds = now.saturating_duration_since(self.since).as_secs_f64();
        if seconds >= 1.0
            && let Some(current) = &mut self.current
        {
            let millis = |quantile| current.value_at_quantile(quantile) as f64 / 1000.0;
            self.last = Writes {
                per_second: current.len() as f64 / seconds,
                p50_ms: millis(0.5),
                p99_ms: millis(0.99),
            };
            current.reset();
            self.since = now;
        }
        self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_counted_by_the_second() {
        let start = Instant::now();
        let mut meter = Meter::new(start);
        for micros in 1..=100 {
            meter.record(Duration::from_micros(micros * 1000));
        }
        let after = |millis| start + Duration::from_millis(millis);
        assert_eq!(meter.read(after(500)), Writes::default());
        let writes = meter.read(after(2000));
        assert_eq!(writes.per_second, 50.0);
        assert!((49.0..52.0).contains(&writes.p50_ms), "{writes:?}");
        assert!((98.0..101.0).contains(&writes.p99_ms), "{writes:?}");
        assert_eq!(meter.read(after(2500)), writes);
        assert_eq!(meter.read(after(3000)).per_second, 0.0);
    }
}
