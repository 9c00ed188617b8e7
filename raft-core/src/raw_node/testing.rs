//! Methods for tests and tools, with the feature `testing`.

use core::hash::{Hash, Hasher};
use core::ops::Range;

use raft_proto::Message;

use super::RawNode;
use crate::raft::Raft;
use crate::raft::invariants::{self, Violation};
use crate::storage::Storage;

/// # Support for tests and tools (feature `testing`)
impl<S: Storage> RawNode<S> {
    /// Returns the node's messages to itself that count once the `Ready` with this number is durable: its own
    /// vote, and the acceptance of its own entries. For traces.
    pub fn self_acks(&self, number: u64) -> impl Iterator<Item = Message> {
        let (me, common) = (self.id(), &self.raft.common);
        let Range { start, end } = common.log.self_acks(number);
        common.outbox.self_acks.iter().take(end).skip(start).map(move |ack| ack.message(me))
    }

    /// Hashes everything that determines the node's future behaviour, so that a model checker can recognise
    /// states that it has already visited.
    ///
    /// The hash omits:
    ///
    /// * the settings and the contents of the storage, which the caller knows,
    /// * counters and the numbers of `Ready`s, which affect nothing,
    /// * the random number generator, which affects only the next election timeout. Set the timeout yourself
    ///   after each call, with [`set_election_timeout`](RawNode::set_election_timeout).
    pub fn hash_state(&self, state: &mut impl Hasher) {
        let RawNode { raft: raft @ Raft { common, role, waits: _ }, ready_state } = self;
        (common, role, ready_state).hash(state);
        raft.hash_waits(state);
    }

    /// Checks the invariants that must hold between any two calls. Meant for tests: this is slower than the
    /// calls themselves.
    ///
    /// # Errors
    /// Returns the first [`Violation`]. Each one is a bug in this crate.
    pub fn check_invariants(&self) -> Result<(), Violation> {
        let RawNode { raft, ready_state } = self;
        let is_due = ready_state.is_due(raft) || ready_state.differs_from(raft);
        if is_due != self.has_ready() {
            return Err(Violation::ReadyOverlooked);
        }
        invariants::check(&self.raft)
    }
}
