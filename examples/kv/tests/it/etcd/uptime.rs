//! Measures the time in which a cluster demonstrably works, so that a busy machine makes no lease look late.

use std::time::{Duration, Instant};

use super::client::Client;

/// The longest time from the start of one write to the end of the next that proves a working cluster.
const GAP: Duration = Duration::from_millis(500);
/// The time that the lease clock can lose in a change of leader.
const ELECTION: Duration = Duration::from_secs(1);

/// A stopwatch that runs only while writes succeed in quick succession.
#[derive(Default)]
pub(super) struct Uptime {
    counted: Duration,
    elections: u32,
    /// The start, the end and the term of the last write that succeeded.
    last: Option<(Instant, Instant, u64)>,
}

impl Uptime {
    /// Writes a key, and returns the uptime since the first call.
    pub(super) fn measure(&mut self, client: &Client) -> Duration {
        let from = Instant::now();
        if let Ok(header) = client.try_put("uptime", "v") {
            let to = Instant::now();
            match self.last.replace((from, to, header.raft_term)) {
                Some((.., term)) if term != header.raft_term => self.elections += 1,
                Some((start, end, _)) if to - start <= GAP => self.counted += to - end,
                _ => {}
            }
        }
        self.counted.saturating_sub(ELECTION * self.elections)
    }
}
