//! The configuration that a node uses, and what matters of the ones before it.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Deref;

use raft_proto::{ConfChangeV2, ConfState, Index, NodeId};

use super::Configuration;
use crate::quorum::{InForce, JointQuorum};
use crate::report::ConfChangeError;

/// The configurations of a node over time. It derefs to the one that the node uses.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct History {
    present: Configuration,
    /// The voters before the last change. `None` until they are looked up in the log, which is rarely needed.
    /// Empty if the log no longer has that change.
    former: Option<Box<JointQuorum>>,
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
    /// Starts with the stored configuration, which is that of the index `applied`.
    pub(crate) fn new(present: Configuration, applied: Index) -> History {
        History { present, former: None, applied: None, changed_at: applied }
    }

    /// Returns whether the log may hold the last change, from which the former voters follow.
    pub(crate) fn is_unread(&self) -> bool {
        self.former.is_none()
    }

    /// Derives the former voters from the last applied change, or notes that the log no longer has it.
    pub(crate) fn on_last_change(&mut self, last: Option<&ConfChangeV2>) {
        self.former = Some(Box::new(self.present.voters_before(last).unwrap_or_default()));
    }

    pub(crate) fn changed_at(&self) -> Index {
        self.changed_at
    }

    /// Applies a committed change at this index or before it. Returns the resulting configuration at the
    /// applied index and the nodes that were removed and added again. There are none if the node already uses
    /// a later configuration, from a snapshot.
    pub(crate) fn apply_at(
        &mut self,
        change: &ConfChangeV2,
        index: Index,
    ) -> Result<(ConfState, Option<Vec<NodeId>>), ConfChangeError> {
        if let Some(applied) = &mut self.applied {
            **applied = applied.apply(change)?;
            return Ok((applied.to_conf_state(), None));
        }
        let next = self.present.apply(change)?;
        let renewed = self.present.renewed_by(change);
        let before = core::mem::replace(&mut self.present, next);
        self.former = Some(Box::new(before.voters));
        self.changed_at = self.changed_at.max(index);
        Ok((self.present.to_conf_state(), Some(renewed)))
    }

    /// Uses the configuration of a received snapshot that ends at this index.
    pub(crate) fn restore(&mut self, snapshot: Configuration, index: Index) {
        let before = core::mem::replace(&mut self.present, snapshot);
        self.applied.get_or_insert_with(|| Box::new(before));
        self.changed_at = index;
        self.on_last_change(None);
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

    /// Returns the voters of all configurations that may be in force. `later` are the configurations after
    /// each change that isn't applied yet.
    pub(crate) fn in_force<'a>(&'a self, later: &'a [Configuration]) -> InForce<'a> {
        let later = later.iter().map(Configuration::voters).collect();
        let former = self.former.as_deref().filter(|former| !former.incoming.is_empty());
        InForce { present: &self.present.voters, former, later }
    }
}
