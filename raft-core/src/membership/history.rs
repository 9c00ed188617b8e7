//! The configuration that a node uses, and what matters of the ones before it.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Deref;

use raft_proto::{ConfChangeKind, ConfChangeV2, ConfState, Index, NodeId};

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

/// Returns the voter that a simple change has added, if a majority of the others is less than a majority of
/// all. A pair has a rule of its own.
fn added_voter(before: &JointQuorum, after: &JointQuorum) -> Option<NodeId> {
    let count = after.incoming.voters().len();
    let has_fallback = !after.is_joint() && count >= 4 && count.is_multiple_of(2);
    after.voters().find(|id| has_fallback && !before.contains(*id))
}

/// The configurations of a node over time. It derefs to the one that the node uses.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct History {
    present: Configuration,
    /// The [newest voter](Electorate::newest), if this run of the node has applied its addition. The log
    /// doesn't tell, because an entry may repeat an addition, or the caller may have cancelled it.
    newest: Option<NodeId>,
    /// The configuration at the applied index, while a received snapshot with a later one isn't durable yet.
    /// Until then the caller may still apply entries that were delivered before the snapshot arrived.
    applied: Option<Box<Configuration>>,
    /// The last change is at this index or before it. A snapshot that ends earlier may lack the member that
    /// needs it.
    changed_at: Index,
}

impl Deref for History {
    type Target = Configuration;

    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn deref(&self) -> &Configuration {
        &self.present
    }
}

impl History {
    /// Starts with the stored configuration, which is that of the index `applied`.
    pub(crate) fn new(present: Configuration, applied: Index) -> History {
        History { present, newest: None, applied: None, changed_at: applied }
    }

    /// Returns whether a change that leads to `next` changes the electorate. Adding another voter again ends
    /// the fallback to the previous voters. This rule is part of the protocol: all nodes must agree on it.
    pub(crate) fn is_changed_by(&self, change: &ConfChangeV2, next: &Configuration) -> bool {
        let mut added = change.changes.iter().filter(|step| step.kind == ConfChangeKind::AddVoter);
        next.voters != self.present.voters
            || (self.newest.is_some() && added.any(|step| step.node != self.newest))
    }

    pub(crate) fn changed_at(&self) -> Index {
        self.changed_at
    }

    /// Applies the next committed change, in a log that is delivered up to `delivered`. Returns the resulting
    /// configuration at the applied index and the nodes that were removed and added again. There are none if
    /// the node already uses a later configuration, from a snapshot.
    pub(crate) fn apply_at(
        &mut self,
        change: &ConfChangeV2,
        delivered: Index,
    ) -> Result<(ConfState, Option<Vec<NodeId>>), ConfChangeError> {
        if let Some(applied) = &mut self.applied {
            **applied = applied.apply(change)?;
            return Ok((applied.to_conf_state(), None));
        }
        let next = self.present.apply(change)?;
        let renewed = self.present.renewed_by(change);
        if self.is_changed_by(change, &next) {
            self.newest = added_voter(&self.present.voters, &next.voters);
        }
        self.present = next;
        self.changed_at = self.changed_at.max(delivered);
        Ok((self.present.to_conf_state(), Some(renewed)))
    }

    /// Uses the configuration of a received snapshot that ends at this index.
    pub(crate) fn restore(&mut self, snapshot: Configuration, index: Index) {
        let before = core::mem::replace(&mut self.present, snapshot);
        self.applied.get_or_insert_with(|| Box::new(before));
        self.changed_at = index;
        self.newest = None;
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
        Electorate { present: &self.present.voters, newest: self.newest, next }
    }
}
