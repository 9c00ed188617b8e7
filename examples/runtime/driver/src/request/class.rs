//! The classes of requests.

/// A class of requests, which has its own share of a node's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// A write that waits for its admission.
    Write,
    /// A write that skips the queue.
    UrgentWrite,
    /// A read that a leader must confirm.
    Read,
    /// A request of an operator, which ends by itself.
    Administration,
}
