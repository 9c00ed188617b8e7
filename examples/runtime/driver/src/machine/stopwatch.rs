//! Times commands and syncs, unless the node must be deterministic.

use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Stopwatch {
    Real(Instant),
    /// Each command takes this long, and nothing else takes any time.
    Simulated(Duration),
}

impl Stopwatch {
    pub(crate) fn start(simulated_cost: Option<Duration>) -> Stopwatch {
        simulated_cost.map_or_else(|| Stopwatch::Real(Instant::now()), Stopwatch::Simulated)
    }

    /// Returns the time since the start, in which this many commands were applied.
    pub(crate) fn elapsed(self, commands: usize) -> Duration {
        match self {
            Stopwatch::Real(start) => start.elapsed(),
            Stopwatch::Simulated(cost) => cost.mul_f64(commands as f64),
        }
    }
}
