//! Reports the progress of long work on standard error.

use std::fmt::Display;
use std::time::{Duration, Instant};

use crate::output::remark;

/// The time between two reports.
const INTERVAL: Duration = Duration::from_secs(1);

/// Counts keys. Work that ends within a second reports nothing.
pub(super) struct Progress {
    verb: &'static str,
    total: Option<u64>,
    done: u64,
    reported: Instant,
}

impl Progress {
    /// Begins to count. `verb` says what happens to each key, such as `sent`.
    pub(super) fn new(verb: &'static str, total: Option<u64>) -> Progress {
        Progress { verb, total, done: 0, reported: Instant::now() }
    }

    /// Counts a key.
    pub(super) fn count(&mut self) {
        self.done += 1;
        if self.reported.elapsed() >= INTERVAL {
            let Progress { verb, done, .. } = *self;
            match self.total {
                Some(total) => remark(format_args!("{verb} {done} of {total} keys")),
                None => remark(format_args!("{verb} {done} keys")),
            }
            self.reported = Instant::now();
        }
    }
}

/// Returns a number of keys and leases in words.
pub(super) fn keys_and_leases(keys: impl Display, leases: u64) -> String {
    match leases {
        0 => format!("{keys} keys"),
        1 => format!("{keys} keys and 1 lease"),
        _ => format!("{keys} keys and {leases} leases"),
    }
}
