//! A snapshot for the state machine to read.

use std::io::{self, Read};

use raft_disk::snapshot::{SnapshotDescriptor, SnapshotError, SnapshotState};
use raft_disk::{AddressBook, DiskError, SnapshotStore};
use raft_proto::{Snapshot, SnapshotMetadata};

use crate::fatal::Fatal;

/// A complete snapshot, opened for reading.
pub(crate) struct StoredSnapshot<R: ?Sized = Box<dyn Read + Send>> {
    pub(crate) metadata: SnapshotMetadata,
    pub(crate) book: AddressBook,
    pub(crate) state: R,
}

impl StoredSnapshot {
    /// Creates one from the parts of a [`SnapshotJob`](super::SnapshotJob), for a storage of your own.
    pub(crate) fn new(
        metadata: SnapshotMetadata,
        book: AddressBook,
        state: impl Read + Send + 'static,
    ) -> Self {
        StoredSnapshot { metadata, book, state: Box::new(state) }
    }

    /// Opens the file of a snapshot. It stays readable even if a later one replaces it.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the file is missing, damaged or can't be opened.
    pub(crate) fn open(snapshots: &SnapshotStore, snapshot: &Snapshot) -> Result<Self, DiskError> {
        open_file(snapshots, snapshot).map(|file| StoredSnapshot::new(file.metadata, file.book, file.state))
    }

    /// Explains a failed installation. The machine's own error may hide that the file is damaged.
    pub(super) fn explain(mut self, error: io::Error) -> Fatal {
        match io::copy(&mut self.state, &mut io::sink()).map_err(io::Error::downcast::<SnapshotError>) {
            Err(Ok(damage)) => Fatal::Damaged { reason: damage.to_string() },
            Ok(_) | Err(Err(_)) => Fatal::machine("restore a snapshot")(error),
        }
    }

    /// Returns the position and the configuration.
    pub(crate) fn metadata(&self) -> &SnapshotMetadata {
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

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;

    use raft_disk::{Disk, Identity, Options};
    use raft_proto::NodeId;

    use super::*;

    #[test]
    fn a_failed_installation_asks_for_a_repair_only_if_the_file_is_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let owner = Identity { node: NodeId::new(1).unwrap(), cluster: String::new() };
        let store = Disk::open(&dir, &owner, Options::default()).unwrap().snapshots;
        let metadata = SnapshotMetadata { index: 5.into(), term: 1.into(), ..Default::default() };
        let mut file = store.create(metadata, Default::default()).unwrap();
        file.write_all(&[7; 1_000]).unwrap();
        let snapshot = file.finish().unwrap();
        let install = || {
            let mut stored = StoredSnapshot::open(&store, &snapshot).unwrap();
            assert_eq!(*stored.metadata(), snapshot.metadata);
            let _ = stored.state.read_to_end(&mut Vec::new());
            stored.explain(io::Error::other("refused"))
        };
        assert!(matches!(install(), Fatal::Machine { .. }));
        let mut paths = fs::read_dir(&dir).unwrap().map(|file| file.unwrap().path());
        let path = paths.find(|path| path.to_string_lossy().contains("snapshot-")).unwrap();
        let mut content = fs::read(&path).unwrap();
        content[500] ^= 1;
        fs::write(path, content).unwrap();
        assert!(matches!(install(), Fatal::Damaged { .. }));
    }
}
