//! The question that each part answers before its group may sleep.

use raft_proto::{Index, Term};

/// The facts on which a part's need for ticks can depend.
pub(crate) struct Moment {
    /// The time in ticks.
    pub(crate) now: u64,
    pub(crate) leads: bool,
    pub(crate) term: Term,
    /// The bounds of the log.
    pub(crate) first: Option<Index>,
    pub(crate) last: Index,
    pub(crate) detects_divergence: bool,
}

pub(crate) trait Part {
    /// Returns whether the part has work or a timeout pending. This keeps its group awake, or wakes it.
    fn needs_ticks(&self, at: &Moment) -> bool;
}
