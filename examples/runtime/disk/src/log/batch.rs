//! The changes to one group's log that are written together.

use raft_core::EntryBatches;
use raft_proto::{HardState, Snapshot};

use crate::group::GroupId;

/// The part of a `Ready` that must become durable, in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    /// The group to which all of it belongs.
    pub group: GroupId,
    /// A received snapshot, which replaces the whole log. Its file must be complete.
    pub snapshot: Option<Snapshot>,
    /// Entries to append. They overwrite any existing entries from the first index onwards.
    pub entries: EntryBatches,
    /// Term, vote and commit index, and whether the node is catching up.
    pub hard_state: Option<HardState>,
}

impl WriteBatch {
    /// Returns whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.snapshot.is_none() && self.entries.is_empty() && self.hard_state.is_none()
    }
}
