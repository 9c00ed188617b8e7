//! The state of the snapshots that this node receives.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

use raft_driver::GroupId;
use raft_driver::disk::snapshot::SnapshotReceiver;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The snapshots that this node receives.
#[derive(Default)]
pub(super) struct Inbox {
    /// Locked while a snapshot is being received. Holds the file if the transfer broke off.
    pub(super) broken: Mutex<Option<(GroupId, SnapshotReceiver)>>,
    /// The groups whose state machine is being restored, and since when.
    restoring: std::sync::Mutex<BTreeMap<GroupId, Instant>>,
}

impl Inbox {
    pub(super) fn restoring(&self) -> MutexGuard<'_, BTreeMap<GroupId, Instant>> {
        self.restoring.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that a snapshot is stored, and will be restored.
    pub(super) fn on_received(&self, group: GroupId) {
        self.restoring().insert(group, Instant::now());
    }

    /// Notes that a group's state machine was restored, and that its leader was told.
    pub(super) fn restored(&self, group: GroupId) {
        self.restoring().remove(&group);
    }
}
