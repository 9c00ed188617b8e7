//! Snapshot files. They are written, sent, received and read in pieces, never held in memory as a whole.
//!
//! A snapshot has two forms. The *descriptor* ([`SnapshotDescriptor`], 36 bytes) is the `data` of the
//! [`Snapshot`] that the core handles. The *file* is transferred separately, through [`SnapshotReader`] and
//! [`SnapshotReceiver`]. A file gets its name only once it is complete, verified and flushed. The name
//! includes the digest, so it identifies the content.

mod catalog;
mod descriptor;
mod error;
mod file;
mod transfer;
mod unfinished;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use raft_proto::{Snapshot, SnapshotMetadata};

use super::data_dir::DataDir;
use super::error::{Corruption, DiskError};
use super::fs::files::{Files, LogFile, shows_damage};
use super::fs::names::{SNAPSHOT_PREFIX, TEMPORARY};
use super::fs::volume::File;
use super::inventory::Damage;
use super::markers::diverged::Quarantine;
use super::markers::repair::Marks;
use crate::group::GroupId;
use catalog::Catalog;
use unfinished::Unfinished;

use crate::platform::needs_open_files;

pub use descriptor::SnapshotDescriptor;
pub use error::SnapshotError;
pub use file::{SnapshotState, SnapshotWriter};
pub use transfer::{SnapshotReader, SnapshotReceiver};

/// The snapshot files of a group. Cheap to clone and usable from any thread.
#[derive(Clone, Debug)]
pub struct SnapshotStore {
    group: GroupId,
    data_dir: Arc<DataDir>,
    /// The number of temporary files so far, for their names.
    begun: Arc<AtomicU64>,
    complete: Arc<Catalog>,
}

impl SnapshotStore {
    pub(crate) fn new(data_dir: Arc<DataDir>) -> SnapshotStore {
        SnapshotStore { group: GroupId::FIRST, data_dir, begun: Arc::default(), complete: Arc::default() }
    }

    /// Returns the quarantine of the whole data directory.
    #[doc(hidden)]
    pub fn quarantine(&self) -> Quarantine {
        Quarantine(Arc::clone(&self.data_dir))
    }

    /// Returns the marks of the whole data directory.
    #[doc(hidden)]
    pub fn marks(&self) -> Marks {
        Marks::on(self.data_dir.volume.clone())
    }

    /// Returns the snapshot files of another group in the same directory.
    pub fn group(&self, group: GroupId) -> SnapshotStore {
        SnapshotStore { group, ..self.clone() }
    }

    /// Creates a file. `attachment` is kept beside the metadata: a few bytes that can be read without the
    /// state. Write the state to the returned writer. [`SnapshotWriter::finish`] then returns the snapshot
    /// for [`LogWriter::record_snapshot`](super::LogWriter::record_snapshot).
    ///
    /// # Errors
    /// Returns an error if the file can't be created.
    pub fn create(
        &self,
        metadata: SnapshotMetadata,
        attachment: Bytes,
    ) -> Result<SnapshotWriter, SnapshotError> {
        SnapshotWriter::new(self.unfinished()?, metadata, attachment)
    }

    /// Returns whether the complete file exists.
    pub fn has(&self, descriptor: &SnapshotDescriptor) -> bool {
        if !self.data_dir.volume.is_real() {
            return self.file(descriptor).is_ok();
        }
        fs::metadata(self.path(descriptor)).is_ok_and(|metadata| metadata.len() == descriptor.size)
    }

    /// Opens a file to restore the state machine. The content is verified while it is read: reaching the end
    /// without an error means that everything is intact.
    ///
    /// # Errors
    /// Returns an error if the file doesn't exist or its header is damaged.
    pub fn open(&self, descriptor: &SnapshotDescriptor) -> Result<SnapshotState, SnapshotError> {
        SnapshotState::new(self.file(descriptor)?, *descriptor)
    }

    /// Opens a file to send it to another node.
    ///
    /// # Errors
    /// Returns an error if the file doesn't exist.
    pub fn send(&self, descriptor: &SnapshotDescriptor) -> Result<SnapshotReader, SnapshotError> {
        Ok(SnapshotReader::new(self.file(descriptor)?, *descriptor))
    }

    /// Creates a file to receive a snapshot.
    ///
    /// # Errors
    /// Returns an error if the file can't be created.
    pub fn receive(&self, descriptor: SnapshotDescriptor) -> Result<SnapshotReceiver, SnapshotError> {
        Ok(SnapshotReceiver::new(self.unfinished()?, descriptor))
    }

    /// Explains why this node can't use a snapshot, and says what to do.
    #[doc(hidden)]
    pub fn explain(&self, snapshot: &Snapshot, error: SnapshotError) -> DiskError {
        let path = SnapshotDescriptor::of(snapshot)
            .map_or_else(|_| self.data_dir.dir().to_path_buf(), |descriptor| self.path(&descriptor));
        match error {
            SnapshotError::Io(error) if needs_open_files(&error) => DiskError::OpenFiles { path },
            SnapshotError::Io(source) => DiskError::Io { doing: "reading", path, source },
            SnapshotError::UnknownVersion(_) | SnapshotError::State(_) => {
                DiskError::Unreadable { path, why: error.to_string() }
            }
            SnapshotError::Gone | SnapshotError::BadDescriptor | SnapshotError::Damaged(_) => {
                self.data_dir.corrupt(Corruption::Snapshot(error.to_string()))
            }
        }
    }

    /// Describes an error while writing a snapshot.
    pub(crate) fn unwritten(&self, error: SnapshotError) -> DiskError {
        let error = if let SnapshotError::Io(error) = error { error } else { io::Error::other(error) };
        self.data_dir.unwritten(&format!("{SNAPSHOT_PREFIX}*"), error)
    }

    /// Counts a failed read as [damage](super::LogReader::damage), unless a later snapshot has replaced the
    /// file.
    #[doc(hidden)]
    pub fn note_failure(&self, file: &SnapshotDescriptor, error: &SnapshotError) {
        let complete = self.complete.lock();
        let is_needed = complete.get(&self.group).is_some_and(|files| files.contains(file));
        if is_needed && !matches!(error, SnapshotError::Io(error) if !shows_damage(error)) {
            self.data_dir.inventory.note(Damage::new(&file.name(self.group), error));
        }
    }

    /// Returns whether a [failed read](SnapshotStore::note_failure) has shown that the file is damaged.
    pub(crate) fn is_damaged(&self, snapshot: &Snapshot) -> bool {
        SnapshotDescriptor::of(snapshot)
            .is_ok_and(|it| self.data_dir.inventory.is_damaged(&it.name(self.group)))
    }

    fn path(&self, descriptor: &SnapshotDescriptor) -> PathBuf {
        self.data_dir.path(&descriptor.name(self.group))
    }

    fn file(&self, descriptor: &SnapshotDescriptor) -> Result<File, SnapshotError> {
        let name = descriptor.name(self.group);
        let file = self.data_dir.volume.open(&name, false).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => SnapshotError::Gone,
            _ => SnapshotError::Io(error),
        })?;
        if file.len()? != descriptor.size {
            return Err(SnapshotError::Damaged("its length is wrong"));
        }
        Ok(file)
    }

    fn unfinished(&self) -> Result<Unfinished, SnapshotError> {
        let number = self.begun.fetch_add(1, Ordering::Relaxed);
        let name = format!("{SNAPSHOT_PREFIX}{number}{TEMPORARY}");
        Ok(Unfinished::create(name, self.group, Arc::clone(&self.data_dir), Arc::clone(&self.complete))?)
    }

    /// Removes the files up to this snapshot's index, except for its own. Later ones may have been received
    /// and not recorded yet.
    pub(crate) fn remove_superseded(&self, latest: Option<&Snapshot>) {
        let Some(latest) = latest.and_then(|snapshot| SnapshotDescriptor::of(snapshot).ok()) else { return };
        self.remove_where(|file| file.index <= latest.index && *file != latest);
    }

    pub(crate) fn remove_where(&self, is_old: impl Fn(&mut SnapshotDescriptor) -> bool) {
        let mut complete = self.complete.lock();
        for file in complete.entry(self.group).or_default().extract_if(.., is_old) {
            self.remove(&file.name(self.group));
        }
    }

    /// Removes all complete files of this group.
    pub(crate) fn remove_all(&self) {
        for file in self.complete.lock().remove(&self.group).unwrap_or_default() {
            self.remove(&file.name(self.group));
        }
    }

    /// Removes files left by an earlier process: unfinished ones, and all snapshots except the latest of each
    /// group.
    pub(crate) fn remove_leftovers(&self, latest: &BTreeMap<GroupId, Snapshot>) {
        let mut complete = self.complete.lock();
        for (group, snapshot) in latest {
            complete.insert(*group, SnapshotDescriptor::of(snapshot).into_iter().collect());
        }
        let names = complete.iter().flat_map(|(group, files)| files.iter().map(|file| file.name(*group)));
        let keep: BTreeSet<String> = names.collect();
        for name in self.data_dir.names().unwrap_or_default() {
            // The directory may hold other files that an operator has put there.
            let is_snapshot = SnapshotDescriptor::named(&name, 0).is_some();
            if name.ends_with(TEMPORARY) || (is_snapshot && !keep.contains(&name)) {
                self.remove(&name);
            }
        }
    }

    /// Removes a file. A failure only costs space until the next start.
    fn remove(&self, name: &str) {
        let volume = &self.data_dir.volume;
        let file = volume.open(name, false);
        let _ = volume.remove(name);
        self.data_dir.inventory.clear(name);
        if let Ok(file) = file {
            volume.close(file);
        }
    }
}
