//! The check that the storage holds the term and the vote of an acknowledged `Ready`.
//!
//! Only the latest term and vote are expected, because a storage may be ahead of the acknowledgements.

use raft_proto::{HardState, Term};

use crate::error::AckError;
use crate::raft::common::Common;
use crate::storage::Storage;

/// The state of the check.
#[derive(Clone, Copy, Debug)]
pub(super) struct VoteCheck {
    /// The term in which the node started.
    started: Term,
    /// The number of the `Ready` whose hard state hasn't been compared with the storage yet, or zero.
    unverified: u64,
}

impl VoteCheck {
    pub(super) fn after(started: Term) -> VoteCheck {
        VoteCheck { started, unverified: 0 }
    }

    /// Notes that the `Ready` with this number has a new term, vote or standing.
    #[cold]
    pub(super) fn expect<S: Storage>(&mut self, common: &mut Common<S>, number: u64) {
        self.unverified = number;
        // Acknowledgements are checked only while the ledger has a write, and it omits one with just a vote.
        if common.is_term_durable()
            && !common.log.has_unstable()
            && common.outbox.self_acks.of_next_write() == 0
        {
            common.log.on_write_handed_out(number, common.term(), false, 0);
        }
    }

    /// Returns whether the writes up to this number include the expected hard state.
    #[inline]
    pub(super) fn is_due(&self, number: u64) -> bool {
        (1..=number).contains(&self.unverified)
    }

    /// Checks the stored hard state. The caller is trusted if the storage can't be read now, or still has the
    /// term of the start: some storages return only what they have read when they were opened.
    #[cold]
    pub(super) fn check(&mut self, storage: &impl Storage, expected: HardState) -> Result<(), AckError> {
        if let Ok(stored) = storage.stored_hard_state()
            && stored.term != self.started
            && (HardState { commit: expected.commit, ..stored }) != expected
        {
            return Err(AckError::VoteNotStored { term: expected.term });
        }
        self.unverified = 0;
        Ok(())
    }
}
