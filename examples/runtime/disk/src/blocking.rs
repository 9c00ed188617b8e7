//! The whole data directory as one `Storage`, for a loop that waits for its writes.

use std::io::{Read, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use raft_core::{InitialState, RawNode, Ready, Storage, StorageError};
use raft_proto::{ConfState, Entries, Index, Message, NodeId, Snapshot, SnapshotMetadata, Term};

use super::snapshot::{SnapshotDescriptor, SnapshotError, SnapshotState, SnapshotWriter};
use super::{Disk, DiskError, Identity, Options, WriteBatch, WriteRefusal};
use crate::group::GroupId;
use crate::stream::{Outgoing, SnapshotInbox};

/// The most entries that a compaction keeps for a follower that lags.
const MAX_LAG: u64 = 1_000_000;
/// The attachment of a snapshot file that has a position and members, but no state.
const CHECKPOINT: Bytes = Bytes::from_static(b"checkpoint");

/// A durable [`Storage`] for a bare [`RawNode`]: a write-ahead log and snapshots in one directory.
///
/// Use it for a loop that waits for its writes. By default, [`Snapshot::data`] is your encoded state, so
/// snapshots travel in ordinary messages. If the state is too large for a message or for memory,
/// [stream them](DiskStorage::set_streaming). To write the log in the background or run many groups, use the
/// handles of a [`Disk`] instead. If your state is in a database, compact the log with
/// [`checkpoint`](DiskStorage::checkpoint), which copies nothing.
///
/// The template `journal` is a complete loop, with a fuzz test. These are its calls:
///
/// ```
/// use std::io::Write;
///
/// use raft_core::{ConfState, Config, NodeId, RawNode};
/// use raft_disk::{DiskStorage, Identity, Options};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let (dir, id, seed) = (tempfile::tempdir()?, NodeId::try_from(1)?, 42);
/// let identity = Identity { node: id, cluster: "journal".to_owned() };
/// DiskStorage::bootstrap(&dir, &identity, ConfState::of_voters([id]))?; // Only once for each cluster.
///
/// let storage = DiskStorage::open(&dir, &identity, Options::default())?;
/// let state = storage.read_snapshot()?.map(|snapshot| snapshot.data).unwrap_or_default();
/// let builder = RawNode::builder(Config::new(id, seed)).applied(storage.snapshot_metadata());
/// let mut node = builder.start(storage)?;
/// node.campaign()?;
/// while node.has_ready() {
///     let ready = node.ready();
///     node.storage_mut().persist(&ready)?;
///     // Send the messages, restore `ready.snapshot` and apply the committed entries.
///     node.advance(ready)?;
/// }
/// if let Some(mut writer) = DiskStorage::begin_snapshot(&node)? {
///     // Another thread can run these two lines, with a clone of the state.
///     writer.write_all(&state)?;
///     let snapshot = writer.finish()?;
///     DiskStorage::finish_snapshot(&mut node, &snapshot)?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct DiskStorage {
    disk: Disk,
    is_streaming: bool,
    /// The index of the last snapshot that a leader has sent since the start, or zero.
    received: Index,
    /// Whether that snapshot came as a stream, and the caller hasn't opened it yet.
    is_unopened: AtomicBool,
}

impl DiskStorage {
    fn new(disk: Disk) -> DiskStorage {
        DiskStorage { disk, is_streaming: false, received: Index::ZERO, is_unopened: AtomicBool::new(false) }
    }

    /// Prepares the data directory for a new cluster. Call this **once on each initial member**, with the
    /// same `members`, and then [`open`](DiskStorage::open) at every start. A node that you add later, or
    /// that has lost its disk, only opens. If a crash interrupts the call, repeat it.
    ///
    /// Make this a command that an operator runs. **Never call it because the directory is empty**, or from a
    /// boot script: it contacts no other node, so after lost disks it could create a second cluster.
    ///
    /// # Errors
    /// Returns [`DiskError::AlreadyBootstrapped`] if the directory has members or entries,
    /// [`DiskError::InitialMembers`] if `members` lacks a voter or this node, and the errors of `open`.
    pub fn bootstrap(
        dir: impl AsRef<Path>,
        identity: &Identity,
        members: ConfState,
    ) -> Result<(), DiskError> {
        Disk::bootstrap(dir, identity, members)
    }

    /// Opens a data directory and recovers from any crash, or creates the directory. A node whose directory
    /// wasn't [bootstrapped](DiskStorage::bootstrap) has no members, and waits for a leader.
    ///
    /// # Errors
    /// Returns the errors of [`Disk::open`].
    pub fn open(dir: impl AsRef<Path>, identity: &Identity, options: Options) -> Result<Self, DiskError> {
        Disk::open(dir, identity, options).map(DiskStorage::new)
    }

    /// Runs [`bootstrap`](DiskStorage::bootstrap) on the files of the test kit. Call it in your
    /// `EventLoop::start` if `io.is_new_cluster()`. Requires the feature `simulation`.
    ///
    /// # Errors
    /// Returns the errors of `bootstrap`.
    #[cfg(feature = "simulation")]
    pub fn bootstrap_simulated(io: &raft_kit::Io, members: ConfState) -> Result<(), DiskError> {
        let identity = simulated_identity(io);
        Disk::bootstrap_with(
            || super::DataDir::simulated(io.directory("raft"), &identity),
            &identity,
            members,
        )
    }

    /// Opens the storage on the files of the test kit, in your `EventLoop::start`. Requires the feature
    /// `simulation`.
    ///
    /// It runs the code of [`open`](DiskStorage::open), except for creating and locking the directory itself
    /// and refusing foreign files. It lowers the sizes in `options`, so that short runs fill log files, miss
    /// the cache and send snapshots. Its files are in `io.directory("raft")`, so its syncs don't cover yours.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the simulated disk fails or is corrupt.
    #[cfg(feature = "simulation")]
    pub fn simulated(io: &raft_kit::Io, options: Options) -> Result<Self, DiskError> {
        let options = Options {
            keep_entries: options.keep_entries.min(2),
            cache_bytes: options.cache_bytes.min(64),
            log_file_bytes: options.log_file_bytes.min(1 << 10),
            ..options
        };
        let identity = simulated_identity(io);
        let opened = super::DataDir::simulated(io.directory("raft"), &identity)?;
        Disk::start(opened, &identity, &options).map(DiskStorage::new)
    }

    /// Sets whether this node sends its snapshots as streams, so that neither side holds one in memory. It is
    /// off after each `open`. A node accepts both forms, whatever its own setting.
    ///
    /// The `data` of a streamed snapshot only names a file. So the loop of **every node** must:
    ///
    /// 1. pass each message that it sends through [`outgoing`](DiskStorage::outgoing),
    /// 2. pass each stream that arrives to its [`inbox`](DiskStorage::inbox),
    /// 3. restore its state from [`open_snapshot`](DiskStorage::open_snapshot), and not from `data`.
    ///
    /// If a loop omits 1 or 3, [`persist`](DiskStorage::persist) fails on the receiver: for 3, at the call
    /// after the snapshot's. Version 0.1 has no streams and no such check, so turn this on only when no node
    /// runs it, and off before you roll back.
    pub fn set_streaming(&mut self, is_streaming: bool) {
        self.is_streaming = is_streaming;
    }

    /// Turns a message with a streamed snapshot into its stream, and returns any other message unchanged.
    pub fn outgoing(&self, message: Message) -> Outgoing {
        Outgoing::of(message, &self.disk.snapshots)
    }

    /// Returns the handle with which your transport receives streams.
    pub fn inbox(&self) -> SnapshotInbox {
        SnapshotInbox(self.disk.snapshots.clone())
    }

    /// Returns the position and the members of the latest snapshot or checkpoint, or the default value. If
    /// you restore your state from that snapshot, pass this to
    /// [`NodeBuilder::applied`](raft_core::NodeBuilder::applied). **A durable state passes its own instead.**
    pub fn snapshot_metadata(&self) -> SnapshotMetadata {
        self.disk.reader.latest_snapshot().map(|it| it.metadata).unwrap_or_default()
    }

    /// Returns the index of the latest snapshot or checkpoint, or zero.
    pub fn snapshot_index(&self) -> Index {
        self.disk.reader.snapshot_index()
    }

    /// Reads the latest snapshot into memory, and verifies it. Restore your state from its data at each
    /// start, or from [`open_snapshot`](DiskStorage::open_snapshot).
    ///
    /// # Errors
    /// Returns [`DiskError::OnlyCheckpoint`] if a checkpoint has replaced it, and another [`DiskError`] if
    /// the file is damaged or can't be read.
    pub fn read_snapshot(&self) -> Result<Option<Snapshot>, DiskError> {
        self.refuse_checkpoint()?;
        let snapshot = self.disk.reader.latest_snapshot().map(|stored| self.load(&stored)).transpose()?;
        self.is_unopened.store(false, Ordering::Relaxed);
        Ok(snapshot)
    }

    /// Opens the state in the snapshot at `index`, for reading on any thread. Returns `None` for index zero.
    ///
    /// At a start, pass [`snapshot_index`](DiskStorage::snapshot_index). For the snapshot of a `Ready`, pass
    /// its index after that `Ready` is persisted, and before the next one is. A read returns only verified
    /// bytes, and fails at damage.
    ///
    /// # Errors
    /// Returns [`DiskError::NotLatestSnapshot`] if the latest snapshot has another index,
    /// [`DiskError::OnlyCheckpoint`] if it is a checkpoint, and another [`DiskError`] if the file is damaged
    /// or can't be read.
    pub fn open_snapshot(&self, index: Index) -> Result<Option<SnapshotState>, DiskError> {
        let latest = self.snapshot_index();
        if index != latest {
            return Err(DiskError::NotLatestSnapshot { index, latest });
        }
        self.refuse_checkpoint()?;
        let Some(stored) = self.disk.reader.latest_snapshot() else { return Ok(None) };
        let state = SnapshotDescriptor::of(&stored).and_then(|file| self.disk.snapshots.open(&file));
        let state = state.map_err(|error| self.disk.snapshots.explain(&stored, error))?;
        self.is_unopened.store(false, Ordering::Relaxed);
        Ok(Some(state))
    }

    /// Writes the snapshot, the entries and the hard state of a `Ready` atomically, and syncs if it must.
    /// Afterwards, you can send its `persisted_messages`.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the disk fails or is full, or if the `Ready` doesn't fit the log. Returns
    /// [`DiskError::SnapshotWithoutFile`] or [`DiskError::SnapshotNotOpened`] if a loop omits a step of
    /// [streaming](DiskStorage::set_streaming). Stop the node after any error.
    pub fn persist(&mut self, ready: &Ready) -> Result<(), DiskError> {
        if ready.snapshot.is_none() && *self.is_unopened.get_mut() {
            return Err(DiskError::SnapshotNotOpened { index: self.received });
        }
        let snapshot = ready.snapshot.as_ref().map(|received| self.store(received)).transpose()?;
        let (entries, hard_state) = (ready.entries.clone(), ready.hard_state);
        let batch = WriteBatch { group: GroupId::FIRST, snapshot, entries, hard_state };
        if !batch.is_empty() {
            self.disk.writer.write(&[batch], ready.must_sync)?;
        }
        if let Some(snapshot) = &ready.snapshot {
            self.received = snapshot.metadata.index;
            *self.is_unopened.get_mut() = SnapshotDescriptor::of(snapshot).is_ok();
        }
        Ok(())
    }

    /// Begins a snapshot at the node's applied index, with the members there. Call it when the log has grown
    /// or `snapshot_needed` is set.
    ///
    /// **Write the state as it is at this call**, with exactly the entries that you have acknowledged with
    /// `advance` or `on_applied`. To write on another thread, take a clone or a read transaction now. The
    /// node can continue meanwhile. Then pass the result of [`SnapshotWriter::finish`] to
    /// [`finish_snapshot`](DiskStorage::finish_snapshot). If you drop the writer instead, its file is removed.
    ///
    /// Returns `None` if no entry is applied yet, while the node awaits or installs a leader's snapshot, and
    /// while an applied membership change isn't acknowledged. Try again after a later `Ready`.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the disk fails or is full.
    ///
    /// Returns [`DiskError::CompactBeforeAdvance`], and changes nothing, while a `Ready` with committed
    /// entries [awaits its acknowledgement](raft_core::Inspect::awaits_acknowledgement).
    pub fn begin_snapshot(node: &RawNode<DiskStorage>) -> Result<Option<SnapshotWriter>, DiskError> {
        let inspect = node.inspect();
        if inspect.awaits_acknowledgement() {
            let (applied, delivered) = (node.applied_index(), inspect.delivered_index());
            return Err(DiskError::CompactBeforeAdvance { applied, delivered });
        }
        let Some(metadata) = inspect.applied().filter(|it| !it.index.is_zero() && !awaits_snapshot(node))
        else {
            return Ok(None);
        };
        let snapshots = &node.storage().disk.snapshots;
        snapshots.create(metadata, Bytes::new()).map(Some).map_err(|error| snapshots.unwritten(error))
    }

    /// Makes a snapshot from [`SnapshotWriter::finish`] the latest one, and compacts the log. After a crash
    /// before this call, the node starts from the previous snapshot.
    ///
    /// The log retains [`Options::keep_entries`], and up to a million entries that an active follower still
    /// needs. Returns false, and compacts nothing, if another snapshot has overtaken this one, or if the node
    /// awaits or installs a leader's snapshot.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the disk fails or is full, or if this storage didn't write the snapshot.
    /// Stop the node then.
    pub fn finish_snapshot(node: &mut RawNode<DiskStorage>, snapshot: &Snapshot) -> Result<bool, DiskError> {
        let file = SnapshotDescriptor::of(snapshot).map_err(|_| WriteRefusal::SnapshotDescriptor)?;
        // Recording this one would remove a received file of the same index. That one will remove this file.
        if awaits_snapshot(node) {
            return Ok(false);
        }
        let keep_after = node.inspect().compaction_index(file.index, MAX_LAG).unwrap_or(Index::ZERO);
        let DiskStorage { disk, received, .. } = node.storage_mut();
        if let Some(latest) = disk.reader.latest_snapshot().filter(|it| it.metadata.index == file.index) {
            // A node requests a snapshot because its own state is wrong, so the leader's has precedence.
            let is_overtaken = *received == file.index && !disk.snapshots.is_damaged(&latest);
            if is_overtaken || !disk.snapshots.has(&file) {
                disk.snapshots.remove_superseded(Some(&latest));
                return Ok(false);
            }
        }
        disk.writer.record_snapshot(GroupId::FIRST, snapshot, Some(keep_after))?;
        Ok(disk.reader.latest_snapshot().as_ref() == Some(snapshot))
    }

    /// Compacts the log without copying the state, for a state machine that is durable by itself.
    /// **Sync the state first**, and pass the index and the members that it has stored. Call this every few
    /// thousand entries, and take a snapshot only when a `Ready` sets `snapshot_needed`.
    /// `raft_core::guide::durable_state` has the code.
    ///
    /// The checkpoint replaces the latest snapshot, and is never sent to a peer. The log retains the same
    /// entries as after [`finish_snapshot`](DiskStorage::finish_snapshot).
    ///
    /// Returns false, and changes nothing, if the node hasn't acknowledged that index, if the latest snapshot
    /// is as far, while this node awaits a snapshot, and while a follower still needs the latest snapshot or
    /// a new one. A later checkpoint makes up for it.
    ///
    /// Version 0.2.0 takes a checkpoint for a damaged snapshot, so take a full one before you roll back.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the disk fails or is full. Stop the node then.
    pub fn checkpoint(node: &mut RawNode<DiskStorage>, synced: SnapshotMetadata) -> Result<bool, DiskError> {
        let (index, inspect, storage) = (synced.index, node.inspect(), node.storage());
        // The limit stays low for a follower whose snapshot is being written or sent, which a checkpoint
        // would overtake.
        let frees_entries =
            inspect.compaction_index(index, MAX_LAG).is_some_and(|limit| limit > storage.snapshot_index());
        let is_due = frees_entries && index <= node.applied_index() && !awaits_snapshot(node);
        let Some(term) = inspect.term_at(index).filter(|_| is_due) else { return Ok(false) };
        let snapshots = &storage.disk.snapshots;
        let file = snapshots.create(SnapshotMetadata { term, ..synced }, CHECKPOINT);
        let file = file.and_then(SnapshotWriter::finish_without_state);
        let checkpoint = file.map_err(|error| snapshots.unwritten(error))?;
        DiskStorage::finish_snapshot(node, &checkpoint)
    }

    /// Fails if the latest snapshot is a checkpoint. The caller's own read reports a file that can't be
    /// opened.
    fn refuse_checkpoint(&self) -> Result<(), DiskError> {
        let file = self.disk.reader.latest_snapshot().and_then(|it| SnapshotDescriptor::of(&it).ok());
        match file.and_then(|file| self.disk.snapshots.open(&file).ok()) {
            Some(it) if *it.attachment() == CHECKPOINT => {
                Err(DiskError::OnlyCheckpoint { index: it.metadata().index })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns a leader's snapshot with the descriptor of its file. Writes the file unless it was streamed.
    fn store(&self, received: &Snapshot) -> Result<Snapshot, DiskError> {
        match SnapshotDescriptor::of(received) {
            Ok(file) if self.disk.snapshots.has(&file) => Ok(received.clone()),
            Ok(file) => Err(DiskError::SnapshotWithoutFile { index: file.index }),
            Err(_) => self.save(received.metadata.clone(), &received.data),
        }
    }

    /// Writes a snapshot file. Returns the snapshot with the file's descriptor as its data.
    fn save(&self, metadata: SnapshotMetadata, state: &[u8]) -> Result<Snapshot, DiskError> {
        let saved = self.disk.snapshots.create(metadata, Bytes::new()).and_then(|mut file| {
            file.write_all(state)?;
            file.finish()
        });
        saved.map_err(|error| self.disk.snapshots.unwritten(error))
    }

    /// Replaces the descriptor in a snapshot by the state in its file.
    fn load(&self, stored: &Snapshot) -> Result<Snapshot, DiskError> {
        let mut state = Vec::new();
        let read = SnapshotDescriptor::of(stored).and_then(|file| {
            let read = self.disk.snapshots.open(&file).and_then(|mut reader| {
                let read = reader.read_to_end(&mut state);
                read.map_err(|error| error.downcast().unwrap_or_else(SnapshotError::Io))
            });
            read.inspect_err(|error| self.disk.snapshots.note_failure(&file, error))
        });
        read.map_err(|error| self.disk.snapshots.explain(stored, error))?;
        Ok(Snapshot { metadata: stored.metadata.clone(), data: state.into() })
    }
}

/// Returns whether the node has requested a snapshot, or has accepted one that isn't acknowledged as durable.
fn awaits_snapshot(node: &RawNode<DiskStorage>) -> bool {
    let status = node.inspect().basic_status();
    status.snapshot_wanted.is_some() || status.durable.is_zero()
}

#[cfg(feature = "simulation")]
fn simulated_identity(io: &raft_kit::Io) -> Identity {
    Identity { node: io.id(), cluster: "simulated".to_owned() }
}

impl Storage for DiskStorage {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        Storage::initial_state(&self.disk.reader)
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        Storage::first_index(&self.disk.reader)
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        Storage::last_index(&self.disk.reader)
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        Storage::term(&self.disk.reader, index)
    }

    fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        Storage::entries(&self.disk.reader, range, max_bytes)
    }

    /// Returns the latest snapshot. A checkpoint or a damaged file counts as unavailable, so that the loop
    /// takes a new one.
    fn snapshot(&self, at_least: Index, to: NodeId) -> Result<Snapshot, StorageError> {
        let stored = self.disk.reader.snapshot(at_least, to)?;
        self.refuse_checkpoint().map_err(|_| StorageError::SnapshotTemporarilyUnavailable)?;
        if self.is_streaming {
            let is_intact = !self.disk.snapshots.is_damaged(&stored);
            return is_intact.then_some(stored).ok_or(StorageError::SnapshotTemporarilyUnavailable);
        }
        match self.load(&stored) {
            Err(error) if error.is_damage() => Err(StorageError::SnapshotTemporarilyUnavailable),
            loaded => loaded.map_err(StorageError::other),
        }
    }
}
