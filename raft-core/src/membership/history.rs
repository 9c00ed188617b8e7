//! The configuration that a node uses, and what matters of the ones before it.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Deref;

use raft_proto::{ConfChangeKind, ConfChangeTransition, ConfChangeV2, ConfState, Index, NodeId};

use super::Configuration;
use crate::quorum::{Electorate, JointQuorum};
use crate::report::ConfChangeError;

/// A change of the voters that is in the log, but isn't applied yet.
#[derive(Clone, Debug, Hash)]
pub(crate) struct PendingChange {
    pub(crate) index: Index,
    /// The voters after the change.
    pub(crate) voters: JointQuorum,
}

/// The last change, if it may have added the [newest voter](Electorate::newest).
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Addition {
    /// `None` after a restart, until the change is found in the log.
    pub(crate) voter: Option<NodeId>,
    /// The index of the change, or the last index at which it may still be found.
    pub(crate) index: Index,
    /// The end of the log when the node began to use the configuration.
    pub(crate) tail: Index,
}

/// Returns whether a majority of all voters but one can be less than a majority of all. A pair and a joint
/// configuration have rules of their own.
fn has_fallback(voters: &JointQuorum) -> bool {
    let count = voters.incoming.voters().len();
    !voters.is_joint() && count >= 4 && count.is_multiple_of(2)
}

/// The configurations of a node over time. It derefs to the one that the node uses.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct History {
    present: Configuration,
    addition: Option<Box<Addition>>,
    /// The configuration at the applied index, while a received snapshot with a later one isn't durable yet.
    /// Until then the caller may still apply entries that were delivered before the snapshot arrived.
    applied: Option<Box<Configuration>>,
    /// The last change is at this index or before it. A snapshot that ends earlier may lack the member that
    /// needs it.
    changed_at: Index,
}

impl Deref for History {
    type Target = Configuration;

    #[inline(always)]
    fn deref(&self) -> &Configuration {
        &self.present
    }
}

impl History {
    /// Starts with the stored configuration, which is that of the index `applied`. The log ends at `tail`.
    pub(crate) fn new(present: Configuration, applied: Index, tail: Index) -> History {
        let unknown = || Box::new(Addition { voter: None, index: applied, tail });
        History {
            addition: has_fallback(&present.voters).then(unknown),
            present,
            applied: None,
            changed_at: applied,
        }
    }

    pub(crate) fn addition(&self) -> Option<Addition> {
        self.addition.as_deref().copied()
    }

    pub(crate) fn set_addition(&mut self, addition: Option<Addition>) {
        self.addition = addition.map(Box::new);
    }

    /// Returns the newest voter if this change has led to the present configuration.
    pub(crate) fn added_by(&self, change: &ConfChangeV2) -> Option<NodeId> {
        let (ConfChangeTransition::Auto, [step]) = (change.transition, change.changes.as_slice()) else {
            return None;
        };
        let adds = step.kind == ConfChangeKind::AddVoter && has_fallback(&self.present.voters);
        step.node.filter(|id| adds && self.is_voter(*id))
    }

    /// Returns whether a change that leads to `next` changes the electorate. Adding a voter again makes it
    /// the newest one, because the log doesn't show that it was a voter before.
    pub(crate) fn is_changed_by(&self, change: &ConfChangeV2, next: &Configuration) -> bool {
        next.voters != self.present.voters
            || self.added_by(change).is_some_and(|id| Some(id) != self.newest())
    }

    fn newest(&self) -> Option<NodeId> {
        self.addition.as_ref()?.voter
    }

    pub(crate) fn changed_at(&self) -> Index {
        self.changed_at
    }

    /// Applies the committed change at `index`, in a log that is delivered up to `delivered` and ends at
    /// `tail`. Returns the resulting configuration at the applied index and the nodes that were removed and
    /// added again. There are none if the node already uses a later configuration, from a snapshot.
    pub(crate) fn apply_at(
        &mut self,
        change: &ConfChangeV2,
        index: Index,
        delivered: Index,
        tail: Index,
    ) -> Result<(ConfState, Option<Vec<NodeId>>), ConfChangeError> {
        if let Some(applied) = &mut self.applied {
            **applied = applied.apply(change)?;
            return Ok((applied.to_conf_state(), None));
        }
        let next = self.present.apply(change)?;
        let renewed = self.present.renewed_by(change);
        let before = core::mem::replace(&mut self.present, next);
        let voter = self.added_by(change);
        if voter.is_some() || before.voters != self.present.voters {
            self.set_addition(voter.is_some().then_some(Addition { voter, index, tail }));
        }
        self.changed_at = self.changed_at.max(delivered);
        Ok((self.present.to_conf_state(), Some(renewed)))
    }

    /// Uses the configuration of a received snapshot that ends at this index.
    pub(crate) fn restore(&mut self, snapshot: Configuration, index: Index) {
        let before = core::mem::replace(&mut self.present, snapshot);
        self.applied.get_or_insert_with(|| Box::new(before));
        self.changed_at = index;
        self.addition = None;
    }

    /// Returns whether the node uses a configuration from a snapshot that wasn't durable yet.
    #[inline]
    pub(crate) fn is_ahead(&self) -> bool {
        self.applied.is_some()
    }

    /// Notes that the received snapshot is durable.
    pub(crate) fn on_snapshot_durable(&mut self) {
        self.applied = None;
    }

    /// Returns the voters that count if the log holds this unapplied change.
    pub(crate) fn electorate<'a>(&'a self, pending: Option<&'a PendingChange>) -> Electorate<'a> {
        let next = pending.map(|change| &change.voters);
        Electorate { present: &self.present.voters, newest: self.newest(), next }
    }
}
