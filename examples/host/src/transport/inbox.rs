//! The state of the snapshots that this node receives.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use raft_driver::GroupId;
use raft_driver::disk::snapshot::{SnapshotError, SnapshotReceiver};
use tokio::sync::Mutex;

/// The time after which a snapshot that didn't fit counts as unneeded, because no leader has sent it again.
const RETRIED_WITHIN: Duration = Duration::from_secs(60);

/// The snapshots that this node receives.
#[derive(Default)]
pub(super) struct Inbox {
    /// Locked while a snapshot is being received. Holds the file if the transfer broke off.
    pub(super) broken: Mutex<Option<(GroupId, SnapshotReceiver)>>,
    /// The groups whose state machine is being restored, and since when.
    restoring: std::sync::Mutex<BTreeMap<GroupId, Instant>>,
    /// The group whose snapshot last failed to fit on the disk, and when.
    too_large: std::sync::Mutex<Option<(GroupId, Instant)>>,
}

impl Inbox {
    pub(super) fn restoring(&self) -> MutexGuard<'_, BTreeMap<GroupId, Instant>> {
        self.restoring.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn too_large(&self) -> MutexGuard<'_, Option<(GroupId, Instant)>> {
        self.too_large.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that a snapshot couldn't be stored.
    pub(super) fn on_failure(&self, group: GroupId, error: &SnapshotError) {
        if let SnapshotError::Io(error) = error
            && matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
        {
            *self.too_large() = Some((group, Instant::now()));
        }
    }

    /// Notes that a snapshot is stored, and will be restored.
    pub(super) fn on_received(&self, group: GroupId) {
        self.too_large().take_if(|(failed, _)| *failed == group);
        self.restoring().insert(group, Instant::now());
    }

    pub(super) fn lacks_room(&self) -> bool {
        self.too_large().is_some_and(|(_, since)| since.elapsed() < RETRIED_WITHIN)
    }

    /// Notes that a group's state machine was restored, and that its leader was told.
    pub(super) fn restored(&self, group: GroupId) {
        self.restoring().remove(&group);
    }
}
