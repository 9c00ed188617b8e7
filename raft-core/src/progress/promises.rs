//! Whether a peer's acceptances and heartbeat replies count for a quorum.

use raft_proto::Index;

use super::Progress;

/// How a peer's acceptance of entries and its heartbeat replies count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Promises {
    /// It hasn't accepted anything in this term.
    Unknown,
    /// Its acceptances and heartbeat replies don't replace those of voters with full
    /// [`Standing`](crate::Standing).
    Provisional,
    /// They count.
    Full,
}

impl Progress {
    #[inline]
    pub(crate) fn promises(&self) -> Promises {
        self.promises
    }

    /// Returns the match index, or zero without full standing: the peer may have promised a later leader to
    /// reject these entries.
    #[inline]
    pub(crate) fn counted_match(&self) -> Index {
        if self.promises == Promises::Full { self.match_index } else { Index::ZERO }
    }

    /// Lets the promises of a peer count before it has accepted anything, unless it is known to catch up.
    pub(crate) fn trust(&mut self) {
        if self.promises == Promises::Unknown {
            self.promises = Promises::Full;
        }
    }

    /// Marks a peer whose promises don't count until it has caught up.
    pub(crate) fn must_catch_up(&mut self) {
        self.promises = Promises::Provisional;
    }

    /// Notes that the peer accepted entries up to `index`. Returns whether its promises begin to count.
    ///
    /// Late replies change nothing. A peer that lost its disk may have sent them before, and they accept
    /// fewer entries than it has accepted provisionally since. The answer to a message of an earlier term
    /// accepts none.
    pub(crate) fn on_acceptance(&mut self, index: Index, provisional: bool) -> bool {
        let before = self.promises;
        if provisional && index > self.match_index {
            self.promises = Promises::Provisional;
        } else if !provisional && index >= self.match_index && !index.is_zero() {
            self.promises = Promises::Full;
        }
        // A trusted peer has full standing before its first acceptance.
        (before != self.promises || self.match_index.is_zero()) && self.promises == Promises::Full
    }

    /// Forgets what the peer had acknowledged, because it has lost that. Looks for the end of its log again,
    /// from `next` backwards.
    #[cold]
    pub(crate) fn on_log_lost(&mut self, next: Index) {
        let Progress { recently_active, last_active, snapshot_wait, .. } = *self;
        *self =
            Progress { recently_active, last_active, snapshot_wait, ..Progress::new(next, self.window()) };
        self.promises = Promises::Provisional;
    }

    pub(crate) fn acked_round(&self) -> u64 {
        self.acked_round
    }

    /// Returns whether the peer's answers to heartbeat rounds are those of a voter with full standing.
    pub(crate) fn answers_fully(&self) -> bool {
        self.promises == Promises::Full && !self.acked_provisionally
    }

    /// Notes that the peer answered this heartbeat round. Answers may arrive out of order.
    pub(crate) fn on_round(&mut self, round: u64, provisionally: bool) {
        if round > self.acked_round {
            (self.acked_round, self.acked_provisionally) = (round, provisionally);
        }
    }
}
