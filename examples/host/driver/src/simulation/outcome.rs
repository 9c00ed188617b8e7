//! The result of a simulation.

use std::fmt;

/// The result of a step of a simulation. The error says what went wrong.
pub(super) type Check<T = ()> = Result<T, String>;

/// The counts of a simulation that found nothing wrong.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The commands that took effect.
    pub commands: u64,
    /// The writes that returned an output.
    pub acknowledged: u64,
    /// Those of them that a follower had forwarded.
    pub forwarded: u64,
    /// Those of them that repeated the output of an earlier `write_once`.
    pub repeated: u64,
    /// The writes that failed with the promise that they are never applied.
    pub never_applied: u64,
    /// The writes whose outcome was reported as unknown.
    pub unknown: u64,
    /// The confirmed reads.
    pub reads: u64,
    /// The crashes.
    pub crashes: u64,
    /// The starts at which a machine on disk was ahead of the stored commit index.
    pub starts_ahead: u64,
    /// The snapshots that nodes received and installed.
    pub installed: u64,
    /// The committed changes of the voters or learners.
    pub changes: u64,
}

/// A simulation that found a bug. Print it to see what happened, and how to repeat it.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The seed, or `None` for a run from bytes.
    pub seed: Option<u64>,
    /// The description of what went wrong.
    pub reason: String,
    /// The last events before that, each with its simulated time.
    pub trail: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n", self.reason)?;
        if !self.trail.is_empty() {
            writeln!(f, "The last events:\n{}\n", self.trail.join("\n"))?;
        }
        match self.seed {
            Some(seed) => write!(f, "To repeat this run, call `simulate` with seed {seed}."),
            None => write!(f, "To repeat this run, call `simulate_bytes` with the same bytes."),
        }
    }
}

/// Prints the same text as `Display`, so that `unwrap` and `?` in a test are readable.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Failure {}
