//! Delays a change of the voters on the leader until the next voters no longer need the present ones.
//!
//! A voter that hasn't stored the commit index of a change restarts with the earlier voters. It learns that
//! index in an election, but only if another running node has it. So the leader applies the change, and
//! reports it, once every majority of the next voters includes a node that has stored the index.
//!
//! To find out, it appends an empty entry, the *barrier*, after the change is committed. A follower stores
//! that entry together with the commit index. The leader waits before it applies the change, as it may be
//! removing itself. Any quorum of the present voters ends the wait, since it overlaps each of the next ones.

use raft_core::{ConfChangeProposal, Configuration, RoleKind, Storage};
use raft_proto::{ConfChangeV2, Entry, LogPosition};

use super::{Driver, admin};
use crate::machine::Machine;

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Returns whether the next entry to apply leaves the voters as they are, or enough of the next voters
    /// have stored that it is committed.
    pub(super) fn is_confirmed(&self, entry: &Entry) -> bool {
        let Some(change) = admin::change_of(entry) else { return true };
        let Ok(now) = Configuration::from_conf_state(&self.roster.conf_state) else { return true };
        let Ok(next) = now.apply(&change) else { return true };
        let has_barrier = |id| {
            self.barrier().zip(self.raft.peer(id)).is_some_and(|(it, peer)| peer.match_index >= it.index)
        };
        // The core delivers a change only when its commit index is durable on this node.
        next.voters() == now.voters()
            || next.voters().is_blocking(|id| id == self.raft.id() || has_barrier(id))
    }

    /// Returns whether the next entry must wait for a barrier. Appends the barrier if it is missing.
    pub(super) fn waits_for_barrier(&mut self) -> bool {
        let waits = self.raft.role() == RoleKind::Leader
            && self.delivery.committed.front().is_some_and(|next| !self.is_confirmed(next));
        // The core appends an empty entry in place of a second change. During a transfer it appends nothing,
        // and a later turn tries again.
        if waits
            && self.barrier().is_none()
            && let Ok(
                ConfChangeProposal::Refused { term, index, .. }
                | ConfChangeProposal::Appended { term, index },
            ) = self.raft.propose_conf_change(ConfChangeV2::default())
        {
            self.roster.barrier = Some(LogPosition::new(term, index));
        }
        waits
    }

    /// Returns the barrier, unless another leader may have replaced it.
    fn barrier(&self) -> Option<LogPosition> {
        self.roster.barrier.filter(|barrier| barrier.term == self.raft.term())
    }
}
