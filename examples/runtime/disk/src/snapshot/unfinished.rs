//! The temporary file of a snapshot that is being written or received.

use std::io;
use std::sync::Arc;

use super::catalog::Catalog;
use super::descriptor::SnapshotDescriptor;
use crate::data_dir::DataDir;
use crate::fs::volume::File;
use crate::group::GroupId;

/// The number of bytes of an unfinished file after which it is flushed.
const FLUSHED_AT_ONCE: u64 = 8 << 20;

/// A temporary file. It is deleted when dropped, unless it was finished.
#[derive(Debug)]
pub(super) struct Unfinished {
    pub(super) file: File,
    name: String,
    group: GroupId,
    data_dir: Arc<DataDir>,
    complete: Arc<Catalog>,
    /// The number of bytes since the last flush.
    unflushed: u64,
    finished: bool,
}

impl Unfinished {
    /// Creates an empty file with this name, for a snapshot of this group.
    pub(super) fn create(
        name: String,
        group: GroupId,
        data_dir: Arc<DataDir>,
        complete: Arc<Catalog>,
    ) -> io::Result<Unfinished> {
        let file = data_dir.volume.create(&name)?;
        Ok(Unfinished { file, name, group, data_dir, complete, unflushed: 0, finished: false })
    }

    /// Returns another handle to the file, whose position must be at the beginning.
    pub(super) fn second_handle(&self) -> io::Result<File> {
        match &self.file {
            File::Real(file) => file.try_clone().map(File::Real),
            #[cfg(feature = "simulation")]
            File::Simulated(_) => self.data_dir.volume.open(&self.name, true),
        }
    }

    /// Notes that the file has grown, and flushes it now and then. Otherwise the system would write
    /// everything at the end, and the flushes of the log would have to wait for that.
    pub(super) fn grown(&mut self, bytes: usize) -> io::Result<()> {
        self.unflushed = self.unflushed.saturating_add(bytes as u64);
        if self.unflushed < FLUSHED_AT_ONCE {
            return Ok(());
        }
        self.unflushed = 0;
        // Crash safety doesn't need this sync, because a start removes unfinished files.
        self.file.sync_data()
    }

    /// Flushes the file, then renames it durably.
    pub(super) fn finish(mut self, descriptor: &SnapshotDescriptor) -> io::Result<()> {
        // Without this sync, a power failure could leave the file incomplete after the log has recorded the
        // snapshot and dropped the entries that it covers.
        self.file.sync_all()?;
        self.data_dir.volume.rename(&self.name, &descriptor.name(self.group))?;
        self.finished = true;
        self.data_dir.inventory.clear(&descriptor.name(self.group));
        let mut complete = self.complete.lock();
        let files = complete.entry(self.group).or_default();
        if !files.contains(descriptor) {
            files.push(*descriptor);
        }
        drop(complete);
        // Without this sync, a power failure could undo the rename after the log has recorded the snapshot,
        // and the next start would not find the file.
        self.data_dir.sync()
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if !self.finished {
            // If this fails, the next start removes the file.
            let _ = self.data_dir.volume.remove(&self.name);
        }
    }
}
