//! A node's data directory: a write-ahead log with the entries and the hard state, and snapshots.
//!
//! For your own loop around a `RawNode`, open a [`DiskStorage`] with an [`Identity`] and [`Options`]. To
//! create a cluster, first [bootstrap](DiskStorage::bootstrap) each initial voter. raft-driver's example
//! `journal` is the template to copy.
//!
//! ```text
//! IDENTITY        the node and cluster that own the directory; written last when it is created
//! LOCK            locked by the process that uses the directory; holds its pid
//! log-NUMBER      entries and hard state; the number is that of the first write in the file
//! ACKNOWLEDGED    the number of the last acknowledged write
//! RESERVE         space that is given up when the disk is full
//! snapshot-…      a complete snapshot; the name holds group, index, term and digest
//! MANIFEST        the node's cluster and groups, for a repair
//! set-aside-N/    the files that a repair has replaced
//! *.tmp           unfinished files; removed at the next start
//! ```
//!
//! `STORAGE.md` describes the guarantees and their cost. In short, a write that [`LogWriter::write`]
//! acknowledged survives any crash, or the next [`Disk::open`] fails with a [`Corruption`]. A write that
//! wasn't acknowledged is present completely or not at all.
//!
//! The directory has three handles. [`LogReader`] is the core's `Storage` and cheap to clone. [`LogWriter`]
//! belongs to the one thread that writes. [`SnapshotStore`] makes, sends and receives snapshots.
//!
//! All groups of a node share the directory, the log files and their flushes. The handles start with the
//! first group; [`LogReader::group`] and [`SnapshotStore::group`] lead to the others.
//!
//! # Print the log
//!
//! An error such as "entry 5 panicked" names an entry by its index. Stop the node, and pass this function its
//! data directory. raft-host and raft-driver export this crate as `disk`.
//!
//! ```
//! use raft_disk::{Disk, GroupId};
//!
//! fn print_log(dir: &std::path::Path, group: GroupId) -> Result<(), Box<dyn std::error::Error>> {
//!     let (disk, _owner) = Disk::open_existing(dir)?;
//!     let (log, mut entries) = (disk.reader.group(group, &Default::default()), Vec::new());
//!     log.entries(log.first_index()..log.last_index().next(), u64::MAX, &mut entries)?;
//!     for entry in entries {
//!         println!("{} in term {}: {:?}", entry.index, entry.term, entry.data());
//!     }
//!     Ok(())
//! }
//! # let dir = tempfile::tempdir()?;
//! # let owner = raft_disk::Identity { node: "1".parse()?, cluster: "raft".to_owned() };
//! # drop(Disk::open(&dir, &owner, Default::default())?);
//! # print_log(dir.path(), GroupId::FIRST)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Entries without a command print `None`. The command of a `write_once` follows a header with its id. An
//! unknown group prints nothing, and neither do entries that a snapshot has replaced.

mod address_book;
mod blocking;
mod data_dir;
mod error;
mod fs;
mod group;
mod identity;
mod inventory;
mod log;
mod manifest;
mod markers;
#[cfg(feature = "simulation")]
mod memory;
mod options;
mod platform;
mod recovery;
mod scrub;
pub mod snapshot;
mod stream;
#[cfg(test)]
mod tests;
mod witness;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use raft_proto::ConfState;

use data_dir::{Age, DataDir};
use fs::files::Files;
use fs::names::{ACKNOWLEDGED, IDENTITY, MANIFEST, RESERVE, SNAPSHOT_PREFIX, TEMPORARY};
use log::index::LogIndex;
use log::indexed_deque::IndexedDeque;
use log::last_write::LastWrite;
use log::reader::{Log, Logs, Recent, View};
use log::record::{Part, State};
use log::wal::{self, Place, Recovered, Wal};
use recovery::log_scan::Salvage;
use snapshot::SnapshotDescriptor;

pub use address_book::group_list::GroupList;
pub use address_book::{AddressBook, Uid};
pub use blocking::DiskStorage;
pub use data_dir::FORMAT;
pub use error::{Corruption, DiskError, ReadError, WriteRefusal};
pub use group::GroupId;
pub use identity::Identity;
pub use inventory::Damage;
pub use log::batch::WriteBatch;
pub use log::reader::LogReader;
pub use log::writer::LogWriter;
pub use markers::repair::withdraw_restored;
#[cfg(feature = "simulation")]
pub use memory::MemoryDisk;
pub use options::Options;
pub use recovery::inspect::Remains;
pub use recovery::merge::{MergeError, Merged};
pub use snapshot::SnapshotStore;
pub use stream::{Outgoing, SnapshotInbox, SnapshotStream};

/// Items for raft-driver and raft-host alone. They can change in any version, like the hidden members of this
/// crate.
#[doc(hidden)]
pub mod internal {
    pub use crate::address_book::group_list::MAX_BYTES;
    pub use crate::address_book::timeline::Timeline;
    pub use crate::address_book::{FIRST_VERSION, Layout, change_of, members};
    pub use crate::fs::directory;
    pub use crate::fs::space::Space;
    #[cfg(feature = "simulation")]
    pub use crate::fs::system::simulated;
    pub use crate::identity::new_uid;
    pub use crate::log::writer::{Need, Trim};
    pub use crate::manifest::{Manifest, Membership};
    pub use crate::markers::diverged::Quarantine;
    pub use crate::markers::repair::{Marks, SetAside, Unusable};
    pub use crate::scrub::Verifier;
    pub use crate::witness::{Stamp, Witness};

    /// The calls that differ between operating systems.
    pub mod platform {
        pub use crate::platform::*;
    }
}

/// An open data directory. It stays locked until all three handles and their clones are dropped.
#[derive(Debug)]
pub struct Disk {
    /// Reads the log, for the core.
    pub reader: LogReader,
    /// Writes the log, for the thread that writes.
    pub writer: LogWriter,
    /// Reads and writes snapshot files.
    pub snapshots: SnapshotStore,
}

impl Disk {
    /// Returns the random identity of the directory.
    #[doc(hidden)]
    pub fn uid(&self) -> Uid {
        self.reader.uid()
    }

    /// Stores the initial members of a new cluster, like [`DiskStorage::bootstrap`].
    ///
    /// # Errors
    /// Returns the errors of [`DiskStorage::bootstrap`].
    pub fn bootstrap(
        dir: impl AsRef<Path>,
        identity: &Identity,
        members: ConfState,
    ) -> Result<(), DiskError> {
        Disk::bootstrap_with(|| DataDir::open(dir.as_ref(), identity), identity, members)
    }

    fn bootstrap_with(
        open: impl FnOnce() -> Result<(DataDir, Age), DiskError>,
        identity: &Identity,
        members: ConfState,
    ) -> Result<(), DiskError> {
        let node = identity.node;
        if members.voters.is_empty() || !members.voters.iter().chain(&members.learners).any(|it| *it == node)
        {
            return Err(DiskError::InitialMembers { node, voters: members.voters });
        }
        match open()? {
            // A repair leaves only the manifest, which may show that the cluster has begun.
            (data_dir, Age::New) if !data_dir.volume.has(MANIFEST) => {
                make(&Arc::new(data_dir), identity, members)
            }
            opened => Disk::start(opened, identity, &Options::default())?.writer.bootstrap(members),
        }
    }

    /// Opens the data directory, or creates one without members. Verifies everything except the content of
    /// the snapshot, which is verified when the state machine is restored from it ([`SnapshotStore::open`]).
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the directory belongs to another node, is in use, has another format or is
    /// corrupt. The messages say what to do.
    pub fn open(dir: impl AsRef<Path>, identity: &Identity, options: Options) -> Result<Disk, DiskError> {
        Disk::start(DataDir::open(dir.as_ref(), identity)?, identity, &options)
    }

    fn start(
        (data_dir, age): (DataDir, Age),
        identity: &Identity,
        options: &Options,
    ) -> Result<Disk, DiskError> {
        let data_dir = Arc::new(data_dir);
        if age == Age::New {
            make(&data_dir, identity, ConfState::default())?;
        }
        let files: Arc<dyn Files> = Arc::clone(&data_dir) as Arc<dyn Files>;
        Disk::verified(data_dir, files, options)
    }

    /// Reads the latest snapshot of each group, to find damage before a state machine is restored.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if one of them is damaged or can't be read.
    #[doc(hidden)]
    pub fn verify_snapshots(&self) -> Result<(), DiskError> {
        for (group, snapshot) in self.reader.latest_snapshots() {
            let store = self.snapshots.group(group);
            let verified = SnapshotDescriptor::of(&snapshot).and_then(|file| store.open(&file)?.verify());
            verified.map_err(|error| store.explain(&snapshot, error))?;
        }
        Ok(())
    }

    /// Like [`open`](Disk::open), but accepts damage in data that the node no longer needs: entries that a
    /// snapshot covers, and states that later writes have replaced. Also accepts the loss of `ACKNOWLEDGED`
    /// if the log shows no sign of a lost end. Use [`LogWriter::heal`] to replace the damaged files.
    ///
    /// # Errors
    /// Returns the error of `open` if needed data is damaged, or may be.
    #[doc(hidden)]
    pub fn open_healing(
        dir: impl AsRef<Path>,
        identity: &Identity,
        options: Options,
    ) -> Result<Disk, DiskError> {
        match Disk::open(&dir, identity, options.clone()) {
            Err(error) if error.is_damage() => Disk::salvage(dir.as_ref(), identity, &options)?.ok_or(error),
            opened => opened,
        }
    }

    /// Opens a damaged directory, unless the log lacks something that the node needs.
    fn salvage(dir: &Path, identity: &Identity, options: &Options) -> Result<Option<Disk>, DiskError> {
        let (data_dir, Age::Existing) = DataDir::open(dir, identity)? else { return Ok(None) };
        let data_dir = Arc::new(data_dir);
        let files = Arc::clone(&data_dir) as Arc<dyn Files>;
        let salvage = Salvage::read(&data_dir, &files, options.log_file_bytes, &mut |_| ())?;
        let Some(groups) = salvage.usable() else { return Ok(None) };
        salvage.rewrite_last_record(&data_dir)?;
        let number = salvage.number;
        if data_dir.inventory.is_damaged(ACKNOWLEDGED) {
            data_dir.write_whole(ACKNOWLEDGED, &LastWrite::content(number))?;
            data_dir.inventory.clear(ACKNOWLEDGED);
        }
        let wal = Wal::after(salvage.segments, files, Arc::clone(&data_dir), options.log_file_bytes);
        Disk::resume(data_dir, Recovered { wal, number, groups }, options).map(Some)
    }

    /// Returns whether a directory has the data of a node.
    #[doc(hidden)]
    pub fn exists(dir: &Path) -> bool {
        dir.join(IDENTITY).exists()
    }

    /// Opens the data directory of a node that has run before. Also returns the node's identity.
    ///
    /// # Errors
    /// Returns the same errors as [`open`](Disk::open), and [`DiskError::NoNode`] if there is no node's data.
    pub fn open_existing(dir: impl AsRef<Path>) -> Result<(Disk, Identity), DiskError> {
        let (data_dir, identity) = DataDir::open_existing(dir.as_ref())?;
        let data_dir = Arc::new(data_dir);
        let files: Arc<dyn Files> = Arc::clone(&data_dir) as Arc<dyn Files>;
        Ok((Disk::verified(data_dir, files, &Options::default())?, identity))
    }

    /// Verifies the files and opens them. Some of this needs a little space, so it gives up the reserve if
    /// the disk is full.
    fn verified(data_dir: Arc<DataDir>, files: Arc<dyn Files>, options: &Options) -> Result<Disk, DiskError> {
        match Disk::verify(Arc::clone(&data_dir), Arc::clone(&files), options) {
            Err(DiskError::Full { .. }) if files.remove(RESERVE).is_ok() => {
                Disk::verify(data_dir, files, options)
            }
            verified => verified,
        }
    }

    fn verify(data_dir: Arc<DataDir>, files: Arc<dyn Files>, options: &Options) -> Result<Disk, DiskError> {
        if !data_dir.volume.has(ACKNOWLEDGED) {
            return Err(data_dir.corrupt(Corruption::Missing(ACKNOWLEDGED)));
        }
        let recovered = Wal::open(files, Arc::clone(&data_dir), options.log_file_bytes)?;
        let recovered = recovered.ok_or_else(|| data_dir.corrupt(Corruption::NoLog))?;
        Disk::resume(data_dir, recovered, options)
    }

    /// Checks the content of the log files, and creates the handles.
    fn resume(data_dir: Arc<DataDir>, recovered: Recovered, options: &Options) -> Result<Disk, DiskError> {
        // If the last process was killed between a rename and its sync, then without this sync a power
        // failure could undo that rename after this start has relied on the file.
        data_dir.sync().map_err(|error| data_dir.unwritten("", error))?;
        let last_write = check_last_write(&data_dir, recovered.number)?;
        let snapshots = SnapshotStore::new(Arc::clone(&data_dir));
        let (mut logs, mut latest) = (BTreeMap::new(), BTreeMap::new());
        let cache_bytes = options.cache_bytes / (recovered.groups.len() as u64).max(1);
        for (group, (state, places)) in recovered.groups {
            // A deleted group ends with this state.
            if state == State::default() {
                continue;
            }
            let view = check_log(&data_dir, state, places, cache_bytes)?;
            check_snapshot(&data_dir, &snapshots.group(group), &view)?;
            latest.extend(view.state.snapshot.clone().map(|snapshot| (group, snapshot)));
            logs.insert(group, Arc::new(Log::new(view)));
        }
        snapshots.remove_leftovers(&latest);

        let logs = Arc::new(Logs::new(data_dir, options.cache_bytes, recovered.number, logs));
        let reader = LogReader::new(logs.open(GroupId::FIRST, &ConfState::default()), Arc::clone(&logs));
        let writer =
            LogWriter::new(recovered.wal, logs, last_write, snapshots.clone(), recovered.number, options);
        Ok(Disk { reader, writer, snapshots })
    }
}

/// Creates the files of a new data directory. The identity is written last; until then the directory counts
/// as new.
fn make(data_dir: &Arc<DataDir>, identity: &Identity, members: ConfState) -> Result<(), DiskError> {
    let files = &(Arc::clone(data_dir) as Arc<dyn Files>);
    refuse_orphans(data_dir, files)?;
    let state = State { bootstrap: members, ..State::default() };
    Wal::create(files, data_dir, &[Part { group: GroupId::FIRST, state: &state, batches: &[] }])?;
    data_dir.write_whole(ACKNOWLEDGED, &LastWrite::content(1))?;
    data_dir.claim(identity)
}

/// Refuses a directory that has lost its identity, so that it isn't taken for a new one. A log without an
/// identity is fine only if nothing was ever written to it: that is what a crash during creation leaves.
fn refuse_orphans(data_dir: &Arc<DataDir>, files: &Arc<dyn Files>) -> Result<(), DiskError> {
    match Wal::open(Arc::clone(files), Arc::clone(data_dir), u64::MAX)? {
        Some(recovered) if recovered.number > 1 => {
            return Err(data_dir.corrupt(Corruption::Missing(IDENTITY)));
        }
        Some(_) => return Ok(()),
        None => {}
    }
    let names = files.names().map_err(|error| data_dir.failed("listing", "", error))?;
    let later = |name: &String| {
        name == ACKNOWLEDGED || (name.starts_with(SNAPSHOT_PREFIX) && !name.ends_with(TEMPORARY))
    };
    if names.iter().any(later) { Err(data_dir.corrupt(Corruption::NoLog)) } else { Ok(()) }
}

/// Checks that the log has every acknowledged write.
fn check_last_write(data_dir: &DataDir, found: u64) -> Result<LastWrite, DiskError> {
    let failed = |error| data_dir.failed("reading", ACKNOWLEDGED, error);
    let mut last_write = LastWrite::open(&data_dir.volume).map_err(failed)?;
    let acknowledged = LastWrite::number_in(&data_dir.volume.read(ACKNOWLEDGED).map_err(failed)?);
    let acknowledged = acknowledged.ok_or_else(|| data_dir.corrupt(Corruption::Witness))?;
    if acknowledged > found {
        return Err(data_dir.corrupt(Corruption::AcknowledgedWriteLost { acknowledged, found }));
    }
    // From now on this write counts as acknowledged, even if it wasn't before.
    // Without the sync, a power failure could bring back an older number, and damage to this write would then
    // look like an interrupted write.
    let noted = last_write.set(found).and_then(|()| last_write.sync());
    noted.map_err(|error| data_dir.unwritten(ACKNOWLEDGED, error))?;
    Ok(last_write)
}

/// Reads the whole log and checks that entries are intact, consecutive and in order of term. Keeps the latest
/// in memory.
fn check_log(
    data_dir: &DataDir,
    state: State,
    places: IndexedDeque<Place>,
    cache_bytes: u64,
) -> Result<View, DiskError> {
    let mut index = LogIndex::empty(state.base);
    let mut recent = Recent::default();
    let first = index.last().next();
    if places.first().is_some_and(|found| found != first) {
        return Err(data_dir.corrupt(Corruption::MissingEntry(first)));
    }
    let all: Vec<_> = places.range(first..state.last.next()).cloned().collect();
    wal::read(data_dir, first, &all, |entry| {
        if entry.term > state.hard_state.term || index.push(entry.position()).is_err() {
            return Err(Corruption::TermOutOfOrder(entry.index));
        }
        recent.push(entry, cache_bytes);
        Ok(())
    })?;
    if index.last() < state.last {
        return Err(data_dir.corrupt(Corruption::MissingEntry(index.last().next())));
    }
    if state.hard_state.commit > state.last {
        let (last, commit) = (state.last, state.hard_state.commit);
        return Err(data_dir.corrupt(Corruption::LastBelowCommit { last, commit }));
    }
    Ok(View { index, places, recent, state })
}

/// Checks that the log's snapshot exists and has the right length and header.
fn check_snapshot(data_dir: &DataDir, snapshots: &SnapshotStore, view: &View) -> Result<(), DiskError> {
    let bad = |why: String| Err(data_dir.corrupt(Corruption::Snapshot(why)));
    let base = view.index.base();
    let Some(snapshot) = &view.state.snapshot else {
        return if base.index.is_zero() { Ok(()) } else { bad("no snapshot is recorded".to_owned()) };
    };
    let position = snapshot.position();
    if position.index < base.index || view.index.term(position.index).ok() != Some(position.term) {
        return bad(format!("it is recorded at {position}, which contradicts the log"));
    }
    match SnapshotDescriptor::of(snapshot).and_then(|descriptor| snapshots.open(&descriptor)) {
        Ok(file) if *file.metadata() == snapshot.metadata => Ok(()),
        Ok(_) => bad("its header differs from the recorded metadata".to_owned()),
        Err(error) => Err(snapshots.explain(snapshot, error)),
    }
}
