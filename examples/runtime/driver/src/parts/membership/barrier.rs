//! Delays a change of the voters on the leader until the next voters no longer need the present ones.
//!
//! A voter that hasn't stored the commit index of a change restarts with the earlier voters. It learns that
//! index in an election, but only if another running node has it. So the leader applies the change, and
//! reports it, once every majority of the next voters includes a node that has stored the index.
//!
//! To find out, it appends an empty entry, the *barrier*, after the change is committed. A follower stores
//! that entry together with the commit index. The leader waits before it applies the change, as it may be
//! removing itself. Any quorum of the present voters ends the wait, since it overlaps each of the next ones.

use raft_core::{ConfChangeProposal, Configuration, RawNode, Storage};
use raft_disk::internal::change_of;
use raft_proto::{ConfChangeV2, Entry, LogPosition, Term};

use crate::parts::part::{Moment, Part};
use crate::parts::raft_ext::RaftExt;
use crate::parts::roster::Roster;

/// The position of the barrier for the next membership change.
#[derive(Debug, Default)]
pub(crate) struct Barrier(Option<LogPosition>);

impl Barrier {
    /// Returns whether the next entry to apply leaves the voters as they are, or enough of the next voters
    /// have stored that it is committed.
    pub(crate) fn is_confirmed(&self, entry: &Entry, raft: &RawNode<impl Storage>, roster: &Roster) -> bool {
        let Some(change) = change_of(entry) else { return true };
        let Ok(now) = Configuration::from_conf_state(roster.conf_state()) else { return true };
        let Ok(next) = now.apply(&change) else { return true };
        let has_barrier = |id| {
            self.position(raft.term())
                .zip(raft.inspect().peer(id))
                .is_some_and(|(it, peer)| peer.match_index >= it.index)
        };
        // The core delivers a change only when its commit index is durable on this node.
        next.voters() == now.voters() || next.voters().is_blocking(|id| id == raft.id() || has_barrier(id))
    }

    /// Returns whether the next entry must wait for a barrier. Appends the barrier if it is missing.
    pub(crate) fn holds_back(
        &mut self,
        next: &Entry,
        raft: &mut RawNode<impl Storage>,
        roster: &Roster,
    ) -> bool {
        let waits = raft.leads() && !self.is_confirmed(next, raft, roster);
        // The core appends an empty entry in place of a second change. During a transfer it appends nothing,
        // and a later turn tries again.
        if waits
            && self.position(raft.term()).is_none()
            && let Ok(
                ConfChangeProposal::Refused { term, index, .. }
                | ConfChangeProposal::Appended { term, index },
            ) = raft.propose_conf_change(ConfChangeV2::default())
        {
            self.0 = Some(LogPosition::new(term, index));
        }
        waits
    }

    pub(crate) fn on_change_applied(&mut self) {
        self.0 = None;
    }

    /// Returns the barrier, unless another leader may have replaced it.
    fn position(&self, term: Term) -> Option<LogPosition> {
        self.0.filter(|barrier| barrier.term == term)
    }
}

impl Part for Barrier {
    /// An entry that it holds back is unapplied, which keeps the group awake.
    fn needs_ticks(&self, _: &Moment) -> bool {
        false
    }
}
