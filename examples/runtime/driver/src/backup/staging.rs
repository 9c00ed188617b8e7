//! The data directory of a new cluster, while it is written under a temporary name.
//!
//! It has a complete snapshot of each group, even for a state machine on disk, because the atomic rename
//! can't also cover that machine's files.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use raft_disk::internal::{Manifest, Marks, directory, platform};
use raft_disk::{AddressBook, Disk, DiskError, GroupId, Identity, Options, WriteBatch};
use raft_proto::{ConfState, Entry, HardState, Index, LogPosition, NodeId, Payload, SnapshotMetadata};

use super::error::BackupError;
use super::progress::{ByteCounter, Metered};
use crate::applier::SnapshotJob;

/// A directory that is deleted when this is dropped.
struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        // This fails after the rename. Otherwise the next attempt removes what is left.
        let _ = fs::remove_dir_all(&self.0);
    }
}

pub(super) struct Staging<'a> {
    /// Dropped first, while `disk` still has the lock.
    temporary: Temporary,
    disk: Disk,
    target: PathBuf,
    node: NodeId,
    manifest: Manifest,
    /// The last index of each group so far.
    groups: BTreeMap<GroupId, Index>,
    /// The groups that the source's cluster had, apart from the first.
    listed: Vec<GroupId>,
    allows_missing_groups: bool,
    pub(super) counter: ByteCounter<'a>,
}

fn failed(doing: &'static str, path: &Path) -> impl Fn(io::Error) -> DiskError {
    move |source| DiskError::Io { doing, path: path.to_path_buf(), source }
}

impl<'a> Staging<'a> {
    pub(super) fn create(
        target: &Path,
        owner: &Identity,
        allows_missing_groups: bool,
        counter: ByteCounter<'a>,
    ) -> Result<Staging<'a>, DiskError> {
        // This drops a trailing slash.
        let target: PathBuf = target.components().collect();
        if target.symlink_metadata().is_ok() {
            let why = "it exists already; name a new directory, which may be inside this one";
            return Err(failed("creating", &target)(io::Error::new(io::ErrorKind::AlreadyExists, why)));
        }
        let path = directory::unfinished(&target);
        if path.exists() {
            let _unused_by_others = Marks::of(&path).lock()?;
            fs::remove_dir_all(&path).map_err(failed("removing", &path))?;
        }
        Ok(Staging {
            disk: Disk::open(&path, owner, Options { cache_bytes: 0, ..Options::default() })?,
            temporary: Temporary(path),
            target,
            node: owner.node,
            manifest: Manifest::default(),
            groups: BTreeMap::new(),
            listed: Vec::new(),
            allows_missing_groups,
            counter,
        })
    }

    pub(super) fn marks(&self) -> Marks {
        self.disk.snapshots.marks()
    }

    /// Adds a group that begins with a snapshot. It keeps its position, because its state may hold indexes.
    pub(super) fn add(
        &mut self,
        group: GroupId,
        LogPosition { term, index }: LogPosition,
        old: AddressBook,
        write: impl FnOnce(&mut dyn Write) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        if self.groups.contains_key(&group) {
            return Err(BackupError::of(group)("it is listed twice"));
        }
        self.counter.begin(group);
        self.listed.extend(old.groups().iter());
        let (conf_state, book) =
            (ConfState::of_voters([self.node]), old.refounded(self.node, self.disk.uid()));
        self.manifest.note(group, self.node, &conf_state, &book);
        let (store, metadata) =
            (self.disk.snapshots.group(group), SnapshotMetadata { conf_state, index, term });
        let mut file = store.create(metadata, book.encode()).map_err(BackupError::of(group))?;
        write(&mut Metered(&mut file, &mut self.counter))?;
        let snapshot = Some(file.finish().map_err(BackupError::of(group))?);
        self.commit(WriteBatch { group, snapshot, ..WriteBatch::default() }, LogPosition { term, index })
    }

    pub(super) fn add_job(&mut self, group: GroupId, job: SnapshotJob) -> Result<(), BackupError> {
        let position = LogPosition::new(job.metadata.term, job.metadata.index);
        self.add(group, position, job.book, |to| (job.write)(to).map_err(BackupError::of(group)))
    }

    /// Appends the entries that a group lacks as committed ones, without their membership changes.
    pub(super) fn append(&mut self, group: GroupId, mut entries: Vec<Entry>) -> Result<(), BackupError> {
        entries.retain(|entry| Some(&entry.index) > self.groups.get(&group));
        let Some(last) = entries.last().map(Entry::position) else { return Ok(()) };
        for entry in &mut entries {
            self.counter.add(entry.payload.len());
            if !matches!(entry.payload, Payload::Normal(_) | Payload::TermStart) {
                entry.payload = Payload::RefusedChange;
            }
        }
        self.commit(WriteBatch { group, entries: entries.into(), ..WriteBatch::default() }, last)
    }

    fn commit(&mut self, batch: WriteBatch, last: LogPosition) -> Result<(), BackupError> {
        self.groups.insert(batch.group, last.index);
        let hard_state = Some(HardState { term: last.term, commit: last.index, ..HardState::default() });
        Ok(self.disk.writer.write(&[WriteBatch { hard_state, ..batch }], true)?)
    }

    /// Gives the directory its name. Returns the last index of each group.
    pub(super) fn finish(mut self) -> Result<BTreeMap<GroupId, Index>, BackupError> {
        if !self.groups.contains_key(&GroupId::FIRST) {
            return Err(BackupError::of(GroupId::FIRST)("the source lacks group 0, which every node needs"));
        }
        self.listed.retain(|group| !self.groups.contains_key(group));
        if !self.listed.is_empty() && !self.allows_missing_groups {
            return Err(BackupError::MissingGroups(self.listed));
        }
        self.marks().store(&self.manifest)?;
        self.disk.writer.close()?;
        platform::rename_directory(&self.temporary.0, &self.target, (self.disk.reader, self.disk.snapshots))
            .and_then(|()| directory::sync(&self.target.join("..")))
            .map_err(failed("creating", &self.target))?;
        Ok(self.groups)
    }
}
