//! Snapshot files. They are written, sent, received and read in pieces, never held in memory as a whole.
//!
//! A snapshot has two forms. The *descriptor* ([`SnapshotDescriptor`], 36 bytes) is the `data` of the
//! [`Snapshot`] that the core handles. The *file* is transferred separately, through [`SnapshotReader`] and
//! [`SnapshotReceiver`]. A file gets its name only once it is complete, verified and flushed. The name
//! includes the digest, so it identifies the content.

mod file;
mod transfer;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_proto::{Index, LogPosition, Snapshot, SnapshotMetadata, Term};

use super::data_dir::{DataDir, SNAPSHOT_PREFIX, TEMPORARY, needs_open_files, restrict};
use super::directory::close_elsewhere;
use super::quarantine::Quarantine;
use super::wal::Files;
use super::{Corruption, DiskError};
use crate::group::GroupId;

pub use file::{SnapshotState, SnapshotWriter};
pub use transfer::{SnapshotReader, SnapshotReceiver};

/// Identifies a snapshot file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotDescriptor {
    /// The last index that the snapshot covers.
    pub index: Index,
    /// The term of the entry at `index`.
    pub term: Term,
    /// The length of the file in bytes.
    pub size: u64,
    /// The digest (XXH3, 64 bits) of the whole file.
    pub digest: u64,
}

/// The reason why a snapshot can't be made, read, sent or received.
#[derive(Debug)]
#[non_exhaustive]
pub enum SnapshotError {
    /// An operation of the operating system failed.
    Io(io::Error),
    /// The file doesn't exist. A later snapshot may have replaced it.
    Gone,
    /// The data isn't a valid descriptor, or contradicts the snapshot's metadata.
    BadDescriptor,
    /// The file is incomplete or doesn't match its descriptor.
    Damaged(&'static str),
    /// The file has a format version that this program doesn't support.
    UnknownVersion(u32),
    /// The file is intact, but the state machine can't read the state in it.
    State(io::Error),
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SnapshotError::Io(error) => write!(f, "snapshot file error: {error}"),
            SnapshotError::Gone => f.write_str("the snapshot file doesn't exist any more"),
            SnapshotError::BadDescriptor => f.write_str("invalid snapshot descriptor"),
            SnapshotError::Damaged(how) => write!(f, "the snapshot file is damaged: {how}"),
            SnapshotError::UnknownVersion(v) => {
                write!(f, "the snapshot file has the unsupported version {v}")
            }
            SnapshotError::State(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for SnapshotError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            SnapshotError::Io(error) | SnapshotError::State(error) => Some(error),
            _ => None,
        }
    }
}

impl From<io::Error> for SnapshotError {
    fn from(error: io::Error) -> SnapshotError {
        SnapshotError::Io(error)
    }
}

const DESCRIPTOR: &[u8; 4] = b"KVS1";

/// The number of bytes of an unfinished file after which it is flushed.
const FLUSHED_AT_ONCE: u64 = 8 << 20;

impl SnapshotDescriptor {
    /// Decodes the descriptor in the snapshot's data.
    ///
    /// # Errors
    /// Returns [`SnapshotError::BadDescriptor`] if the data isn't a descriptor, or has another index or term
    /// than the snapshot.
    pub fn of(snapshot: &Snapshot) -> Result<SnapshotDescriptor, SnapshotError> {
        let mut from = snapshot.data.strip_prefix(DESCRIPTOR).ok_or(SnapshotError::BadDescriptor)?;
        let mut number = || from.try_get_u64_le().map_err(|_| SnapshotError::BadDescriptor);
        let (index, term) = (Index::new(number()?), Term::new(number()?));
        let descriptor = SnapshotDescriptor { index, term, size: number()?, digest: number()? };
        if from.is_empty() && descriptor.position() == snapshot.position() {
            Ok(descriptor)
        } else {
            Err(SnapshotError::BadDescriptor)
        }
    }

    /// Encodes the descriptor for [`Snapshot::data`].
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(36);
        out.put_slice(DESCRIPTOR);
        for number in [self.index.get(), self.term.get(), self.size, self.digest] {
            out.put_u64_le(number);
        }
        out.freeze()
    }

    /// Returns the position of the last entry that the snapshot covers.
    pub fn position(&self) -> LogPosition {
        LogPosition { term: self.term, index: self.index }
    }

    fn name(&self, group: GroupId) -> String {
        format!("{SNAPSHOT_PREFIX}{group}-{}-{}-{:016x}", self.index, self.term, self.digest)
    }
}

/// Returns whether this is the name of a complete snapshot. The directory may hold other files that an
/// operator has put there.
fn is_snapshot(name: &str) -> bool {
    let numbers = name.strip_prefix(SNAPSHOT_PREFIX).map(|rest| rest.split('-').collect::<Vec<_>>());
    let is_number = |part: &&str| part.parse::<u64>().is_ok();
    matches!(numbers.as_deref(), Some([group, index, term, _]) if [group, index, term].into_iter().all(is_number))
}

/// The snapshot files of a group. Cheap to clone and usable from any thread.
#[derive(Clone, Debug)]
pub struct SnapshotStore {
    group: GroupId,
    data_dir: Arc<DataDir>,
    /// The number of temporary files so far, for their names.
    begun: Arc<AtomicU64>,
    /// The complete files of all groups. Listing the directory would take long with many groups.
    complete: Arc<Mutex<BTreeMap<GroupId, Vec<SnapshotDescriptor>>>>,
}

impl SnapshotStore {
    pub(super) fn new(data_dir: Arc<DataDir>) -> SnapshotStore {
        SnapshotStore { group: GroupId::FIRST, data_dir, begun: Arc::default(), complete: Arc::default() }
    }

    /// Returns the quarantine of the whole data directory.
    pub(crate) fn quarantine(&self) -> Quarantine {
        Quarantine(Arc::clone(&self.data_dir))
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
    pub(crate) fn explain(&self, snapshot: &Snapshot, error: SnapshotError) -> DiskError {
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

    fn path(&self, descriptor: &SnapshotDescriptor) -> PathBuf {
        self.data_dir.path(&descriptor.name(self.group))
    }

    fn file(&self, descriptor: &SnapshotDescriptor) -> Result<File, SnapshotError> {
        let file = File::open(self.path(descriptor)).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => SnapshotError::Gone,
            _ => SnapshotError::Io(error),
        })?;
        if file.metadata()?.len() != descriptor.size {
            return Err(SnapshotError::Damaged("its length is wrong"));
        }
        Ok(file)
    }

    fn unfinished(&self) -> Result<Unfinished, SnapshotError> {
        let number = self.begun.fetch_add(1, Ordering::Relaxed);
        let path = self.data_dir.path(&format!("{SNAPSHOT_PREFIX}{number}{TEMPORARY}"));
        let options = File::options().read(true).write(true).create(true).truncate(true).open(&path);
        let file = options?;
        restrict(&file)?;
        Ok(Unfinished { file, path, store: self.clone(), unflushed: 0, finished: false })
    }

    fn complete(&self) -> MutexGuard<'_, BTreeMap<GroupId, Vec<SnapshotDescriptor>>> {
        self.complete.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes the files up to this snapshot's index, except for its own. Later ones may have been received
    /// and not recorded yet.
    pub(super) fn remove_superseded(&self, latest: Option<&Snapshot>) {
        let Some(latest) = latest.and_then(|snapshot| SnapshotDescriptor::of(snapshot).ok()) else { return };
        let is_old = |file: &mut SnapshotDescriptor| file.index <= latest.index && *file != latest;
        let mut complete = self.complete();
        for file in complete.entry(self.group).or_default().extract_if(.., is_old) {
            self.remove(&file.name(self.group));
        }
    }

    /// Removes files left by an earlier process: unfinished ones, and all snapshots except the latest of each
    /// group.
    pub(super) fn remove_leftovers(&self, latest: &BTreeMap<GroupId, Snapshot>) {
        let mut complete = self.complete();
        for (group, snapshot) in latest {
            complete.insert(*group, SnapshotDescriptor::of(snapshot).into_iter().collect());
        }
        let names = complete.iter().flat_map(|(group, files)| files.iter().map(|file| file.name(*group)));
        let keep: BTreeSet<String> = names.collect();
        for name in self.data_dir.names().unwrap_or_default() {
            if name.ends_with(TEMPORARY) || (is_snapshot(&name) && !keep.contains(&name)) {
                self.remove(&name);
            }
        }
    }

    /// Removes a file. A failure only costs space until the next start.
    fn remove(&self, name: &str) {
        let path = self.data_dir.path(name);
        let file = File::open(&path);
        let _ = fs::remove_file(path);
        if let Ok(file) = file {
            close_elsewhere(file);
        }
    }
}

/// A temporary file. It is deleted when dropped, unless it was finished.
#[derive(Debug)]
struct Unfinished {
    file: File,
    path: PathBuf,
    store: SnapshotStore,
    /// The number of bytes since the last flush.
    unflushed: u64,
    finished: bool,
}

impl Unfinished {
    /// Notes that the file has grown, and flushes it now and then. Otherwise the system would write
    /// everything at the end, and the flushes of the log would have to wait for that.
    fn grown(&mut self, bytes: usize) -> io::Result<()> {
        self.unflushed = self.unflushed.saturating_add(bytes as u64);
        if self.unflushed < FLUSHED_AT_ONCE {
            return Ok(());
        }
        self.unflushed = 0;
        self.file.sync_data()
    }

    /// Flushes the file, then renames it durably.
    fn finish(mut self, descriptor: &SnapshotDescriptor) -> io::Result<()> {
        self.file.sync_all()?;
        let SnapshotStore { group, data_dir, .. } = &self.store;
        fs::rename(&self.path, data_dir.path(&descriptor.name(*group)))?;
        self.finished = true;
        let mut complete = self.store.complete();
        let files = complete.entry(*group).or_default();
        if !files.contains(descriptor) {
            files.push(*descriptor);
        }
        drop(complete);
        data_dir.sync()
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if !self.finished {
            // If this fails, the next start removes the file.
            let _ = fs::remove_file(&self.path);
        }
    }
}
