//! A model checker: explores every possible run of a small cluster, within bounds.
//!
//! The simulator follows one random schedule per seed. The explorer follows all of them. In each state of a
//! cluster of real [`RawNode`](raft_core::RawNode)s, any message in flight may be delivered, duplicated or
//! lost. Any node may time out, receive a request, finish a write, or crash and restart. The invariants are
//! checked in each state, so the search finds every violation within the bounds, and reports the shortest
//! schedule that leads to one.
//!
//! A [`Scenario`] adds wiped disks and membership changes. It begins with a cluster that has elected a
//! leader, so that the interesting states are only a few steps away. It can also check in each state that the
//! cluster recovers if no fault follows, also while a node stays down. A node that lost its disk starts again
//! at once, and the messages from and to it stay in flight.
//!
//! The state of a cluster is small: a number for the state of each node, the numbers of the messages in
//! flight, and a number for the part of the past that the checks need. A node's reaction depends only on its
//! own state and the input, so the core runs once for each such pair and the result is cached. The search is
//! breadth-first. It keeps only a fingerprint of each state it has visited.

mod bounds;
mod calm;
mod cell;
mod checks;
mod hasher;
mod history;
#[allow(missing_docs, clippy::len_without_is_empty, clippy::new_without_default, reason = "for its test")]
pub mod intern;
mod node;
mod premises;
mod reaction;
mod scenario;
mod schedule;
mod search;
mod snapshot;
mod world;

use std::time::Duration;

use crate::violation;

pub use bounds::{Bounds, Budget, Mistake};
pub use scenario::Scenario;
pub use search::{explore, explore_scenario};

/// Limits of the effort.
#[derive(Clone, Copy, Debug)]
pub struct Effort {
    /// Maximum number of states.
    pub states: u64,
    /// Maximum time.
    pub time: Duration,
    /// Number of threads, at most 64.
    pub threads: usize,
}

/// The progress of the search.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// Distinct states visited so far.
    pub states: u64,
    /// Transitions between these states.
    pub transitions: u64,
    /// Number of steps from the start to the states that are being visited.
    pub depth: u32,
    /// Distinct states of individual nodes.
    pub node_states: usize,
    /// Distinct messages.
    pub messages: usize,
}

/// The result of a search.
#[derive(Clone, Debug)]
pub struct Report {
    /// The final progress.
    pub progress: Progress,
    /// Whether the search covered all states within the bounds.
    pub exhausted: bool,
    /// A violated invariant, if there is one.
    pub violation: Option<Violation>,
}

/// A violated invariant, with the schedule that leads to the violation.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The invariant, and how it is violated.
    pub broken: violation::Violation,
    /// The steps, one per line. No shorter schedule leads to a violation.
    pub schedule: Vec<String>,
}
