//! One attempt at a write, on its way from the caller to the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_proto::Term;

use crate::answer::AnyWrite;

/// A write for a group's queue.
pub struct Attempt {
    pub write: AnyWrite,
    /// The command without its request id, if it still needs the machine's `check`.
    pub unchecked: Option<Bytes>,
    pub forwards: bool,
    /// The only term in which the write may be proposed.
    pub term: Option<Term>,
    pub is_urgent: bool,
    /// The time on the node's clock at which the caller gives up.
    pub deadline: Duration,
    pub claim: Claim,
}

/// Decides the race between a node that proposes a write and a caller that gives it up. So a caller that wins
/// knows that the write has no effect, however late the node is.
#[derive(Clone, Debug, Default)]
pub struct Claim(Arc<AtomicBool>);

impl Claim {
    /// Returns whether this is the first call on any clone.
    pub fn take(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }
}
