//! A snapshot for the state machine to read.

use std::io::Read;

use raft_proto::{Snapshot, SnapshotMetadata};

use crate::address_book::AddressBook;
use crate::disk::snapshot::{SnapshotDescriptor, SnapshotState};
use crate::disk::{DiskError, SnapshotStore};

/// A complete snapshot, opened for reading.
pub struct StoredSnapshot<R: ?Sized = Box<dyn Read + Send>> {
    pub(crate) metadata: SnapshotMetadata,
    pub(crate) book: AddressBook,
    pub(crate) state: R,
}

impl StoredSnapshot {
    /// Creates one from the parts of a [`SnapshotJob`](super::SnapshotJob), for a storage of your own.
    pub fn new(metadata: SnapshotMetadata, book: AddressBook, state: impl Read + Send + 'static) -> Self {
        StoredSnapshot { metadata, book, state: Box::new(state) }
    }

    /// Opens the file of a snapshot. It stays readable even if a later one replaces it.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the file is missing, damaged or can't be opened.
    pub fn open(snapshots: &SnapshotStore, snapshot: &Snapshot) -> Result<Self, DiskError> {
        open_file(snapshots, snapshot).map(|file| StoredSnapshot::new(file.metadata, file.book, file.state))
    }

    /// Returns the position and the configuration.
    pub fn metadata(&self) -> &SnapshotMetadata {
        &self.metadata
    }
}

pub(super) fn open_file(
    snapshots: &SnapshotStore,
    snapshot: &Snapshot,
) -> Result<StoredSnapshot<SnapshotState>, DiskError> {
    let state = SnapshotDescriptor::of(snapshot).and_then(|descriptor| snapshots.open(&descriptor));
    let state = state.map_err(|error| snapshots.explain(snapshot, error))?;
    let (metadata, book) = (state.metadata().clone(), AddressBook::decode(state.attachment()));
    Ok(StoredSnapshot { metadata, book, state })
}
