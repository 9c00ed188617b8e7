//! The last events of a simulation, for the report of a failure.

use std::collections::VecDeque;
use std::fmt;

/// The number of events that are kept.
const LINES: usize = 25;

/// The last events, as text.
#[derive(Default)]
pub(super) struct Trail(VecDeque<String>);

impl Trail {
    /// Notes an event at this time, in microseconds.
    pub(super) fn note(&mut self, now: u64, event: fmt::Arguments<'_>) {
        if self.0.len() == LINES {
            self.0.pop_front();
        }
        self.0.push_back(format!("{:>4}.{:03} s  {event}", now / 1_000_000, now / 1_000 % 1_000));
    }

    pub(super) fn into_lines(self) -> Vec<String> {
        self.0.into()
    }
}
