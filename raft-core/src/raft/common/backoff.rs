//! Longer timeouts while the cluster is too slow for the configured ones.
//!
//! An election takes two writes in a row. If they take longer than an election timeout, each campaign is
//! given up before its votes arrive. So a node doubles its patience for each term that ended too early, until
//! an entry is committed. That also gives the others a turn if this node keeps winning but never commits.
//! A partition is no sign of slowness, and changes nothing.

use alloc::boxed::Box;

use raft_proto::{Index, Term};

use super::Common;
use crate::storage::Storage;

const MAX_FACTOR: u32 = 16;

/// The number of terms in a row that split votes or lost messages can plausibly leave without a leader.
const UNLUCKY_TERMS: u64 = 3;

/// The factor for timeouts, with the term and the commit index at which it was last doubled.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Backoff {
    factor: u32,
    term: Term,
    commit: Index,
    /// Whether the node has given way as a leader at this commit index.
    gave_way: bool,
}

impl<S: Storage> Common<S> {
    /// Returns how many times longer than usual this node waits for an election or for progress.
    pub(crate) fn backoff_factor(&self) -> u32 {
        let current = self.backoff.as_ref().filter(|backoff| backoff.commit == self.log.committed());
        current.map_or(1, |backoff| backoff.factor)
    }

    /// Doubles the factor, at most once per term.
    #[cold]
    pub(crate) fn back_off(&mut self) {
        if self.judges_progress() && self.backoff.as_ref().is_none_or(|backoff| backoff.term != self.term()) {
            let factor = self.backoff_factor().saturating_mul(2).min(MAX_FACTOR);
            let gave_way = self.has_given_way();
            self.backoff =
                Some(Box::new(Backoff { factor, term: self.term(), commit: self.log.committed(), gave_way }));
        }
    }

    /// Returns whether more terms have passed without a new entry than bad luck explains.
    pub(crate) fn elections_keep_failing(&self) -> bool {
        self.term().get().saturating_sub(self.log.last().term.get()) > UNLUCKY_TERMS
    }

    /// Backs off because this leader makes no progress.
    pub(crate) fn give_way(&mut self) {
        self.back_off();
        self.backoff.iter_mut().for_each(|backoff| backoff.gave_way = true);
    }

    /// Returns whether this node has given way as a leader, and has committed nothing since.
    pub(crate) fn has_given_way(&self) -> bool {
        self.backoff_factor() > 1 && self.backoff.as_ref().is_some_and(|backoff| backoff.gave_way)
    }

    /// Postpones the election timer that a vote has restarted, to wait for the result of that election.
    pub(crate) fn await_election(&mut self) {
        if self.backoff.is_some() {
            self.clock.postpone_election(self.extra_ticks());
        }
    }

    /// Returns whether this candidate still waits for votes only because it has backed off.
    pub(crate) fn is_in_extra_time(&self) -> bool {
        self.backoff.is_some()
            && self.clock.election_at().saturating_sub(self.clock.now()) < u64::from(self.extra_ticks())
    }

    fn extra_ticks(&self) -> u32 {
        self.clock.election_timeout().saturating_mul(self.backoff_factor().saturating_sub(1))
    }
}
