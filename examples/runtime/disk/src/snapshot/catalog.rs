//! The list of complete snapshot files, in memory.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::descriptor::SnapshotDescriptor;
use crate::group::GroupId;

/// The complete files of all groups. Listing the directory would take long with many groups.
#[derive(Debug, Default)]
pub(super) struct Catalog(Mutex<BTreeMap<GroupId, Vec<SnapshotDescriptor>>>);

impl Catalog {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, Vec<SnapshotDescriptor>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
