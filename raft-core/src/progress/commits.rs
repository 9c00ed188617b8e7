//! The commit index and the precommits that a peer was told.

use raft_proto::Index;

use super::{Progress, ProgressState, Promises};

/// Whether a peer completes precommits. Only a peer without the setting replies to one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum PrecommitSupport {
    /// Precommits replace the appends that only commit.
    Presumed,
    /// It has replied to one since the last quorum check, so it gets none.
    Declined,
    /// It may have restarted with the setting since then. It gets both, so that its writes don't wait for
    /// another reply.
    Retried,
}

impl Progress {
    /// Returns whether sending this commit index would raise the peer's, as far as is known.
    pub(crate) fn lacks_commit(&self, commit: Index) -> bool {
        commit > self.sent_commit
            && self.sent_commit < self.next_index.prev()
            && (commit.min(self.next_index.prev()) > self.sent_precommit
                || self.precommits != PrecommitSupport::Presumed)
    }

    /// Notes that a heartbeat with this commit index was sent.
    pub(crate) fn on_heartbeat_sent(&mut self, commit: Index) {
        self.sent_commit = commit;
    }

    /// Returns the index that was precommitted last, or `None` if the peer couldn't complete a precommit.
    pub(crate) fn last_precommit(&self) -> Option<Index> {
        let replicates = matches!(self.state, ProgressState::Replicate(_));
        (replicates && self.promises == Promises::Full && self.precommits != PrecommitSupport::Declined)
            .then_some(self.sent_precommit)
    }

    pub(crate) fn on_precommit_sent(&mut self, index: Index) {
        self.sent_precommit = index;
    }

    /// Notes that the peer took a precommit for a plain heartbeat, so that it needs the commit index.
    pub(crate) fn on_precommit_declined(&mut self) {
        (self.sent_precommit, self.precommits) = (Index::ZERO, PrecommitSupport::Declined);
    }
}
