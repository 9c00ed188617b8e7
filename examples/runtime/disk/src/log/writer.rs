//! Write access to the log: one commit with one flush for everything that waits.

mod bootstrap;
mod deleting;
mod rewrite;
mod trim;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_proto::{ConfState, Entry, HardState, Index, Snapshot};

use super::batch::WriteBatch;
use super::index::LogIndex;
use super::last_write::LastWrite;
use super::reader::{Log, Logs};
use super::record::{Part, State};
use super::wal::{Loaded, Place, Wal};
use crate::error::{Corruption, DiskError, WriteRefusal};
use crate::fs::files::Files;
use crate::fs::names::{ACKNOWLEDGED, RESERVE};
use crate::group::GroupId;
use crate::inventory::Damage;
use crate::options::Options;
use crate::snapshot::{SnapshotDescriptor, SnapshotError, SnapshotStore};

pub use rewrite::Need;
pub use trim::Trim;

/// Writes the logs of all groups. There is only one writer, owned by one thread.
#[derive(Debug)]
pub struct LogWriter {
    wal: Wal,
    logs: Arc<Logs>,
    last_write: LastWrite,
    snapshots: SnapshotStore,
    keep_entries: u64,
    /// Whether that number is only a default, so that the entries may go for lack of room.
    may_keep_fewer: bool,
    reserve_bytes: u64,
    /// The number of the last write.
    number: u64,
    /// The groups whose commit index in memory is newer than on disk.
    commits_pending: BTreeSet<GroupId>,
    failed: bool,
    /// Whether the caller heals damage, so that it needn't fail a write.
    heals: bool,
    /// The last unreadable entry of each group in the file that is being healed.
    lost: Vec<(GroupId, Index)>,
}

/// The planned effect of a write on one group.
struct Plan<'a> {
    group: GroupId,
    log: Arc<Log>,
    index: LogIndex,
    state: State,
    /// The new entries, without gaps and repetitions.
    batches: Vec<&'a [Entry]>,
    /// The last entry that stays unchanged. Later ones are new.
    stays: Index,
    cleared: bool,
}

impl LogWriter {
    pub(crate) fn new(
        wal: Wal,
        logs: Arc<Logs>,
        last_write: LastWrite,
        snapshots: SnapshotStore,
        number: u64,
        options: &Options,
    ) -> LogWriter {
        LogWriter {
            wal,
            logs,
            last_write,
            snapshots,
            keep_entries: options.keep_entries,
            may_keep_fewer: false,
            reserve_bytes: options.reserve_bytes,
            number,
            commits_pending: BTreeSet::new(),
            failed: false,
            heals: false,
            lost: Vec::new(),
        }
    }

    /// Makes the batches of any groups durable, in order, in a single commit. When this returns, they are on
    /// disk and can be read.
    ///
    /// If `sync` is false (see `Ready::must_sync`), a change of only the commit index stays in memory until
    /// the next write. Any other change is flushed regardless.
    ///
    /// # Errors
    /// Returns [`DiskError::Refused`] if a batch is invalid; nothing was changed. After [`DiskError::Full`]
    /// and [`DiskError::OpenFiles`], write the same batches again later. After any other error the state on
    /// disk is unknown until the directory is opened again, so further writes return [`DiskError::Failed`].
    pub fn write(&mut self, batches: &[WriteBatch], sync: bool) -> Result<(), DiskError> {
        if self.failed {
            return Err(DiskError::Failed);
        }
        let plans = self.plan(batches)?;
        let plans: Vec<Plan<'_>> = plans.into_values().filter(|plan| self.must_store(plan, sync)).collect();
        if plans.is_empty() {
            return Ok(());
        }
        self.execute(plans)?;
        for batch in batches.iter().filter(|batch| batch.snapshot.is_some()) {
            self.remove_snapshots(batch.group);
        }
        Ok(())
    }

    /// Returns whether a plan changes anything that must reach the disk. If it only changes the commit index,
    /// that may stay in memory.
    fn must_store(&mut self, plan: &Plan<'_>, sync: bool) -> bool {
        if !plan.batches.is_empty() || plan.cleared {
            return true;
        }
        let (before, new) = (plan.log.view().state.hard_state, plan.state.hard_state);
        if new == before {
            return sync && self.commits_pending.contains(&plan.group);
        }
        let only_commit = HardState { commit: before.commit, ..new } == before;
        if only_commit && !sync {
            self.commits_pending.insert(plan.group);
            plan.log.view_mut().state.hard_state = new;
            return false;
        }
        true
    }

    /// Records a snapshot that this node made of a group's state machine. Compacts the log up to it, except
    /// for [`Options::keep_entries`] and the entries after `keep_after`.
    /// Removes older snapshot files. If the snapshot itself is older than the latest one, only its file is
    /// removed.
    ///
    /// # Errors
    /// Returns the same errors as [`write`](LogWriter::write).
    pub fn record_snapshot(
        &mut self,
        group: GroupId,
        snapshot: &Snapshot,
        keep_after: Option<Index>,
    ) -> Result<(), DiskError> {
        if self.failed {
            return Err(DiskError::Failed);
        }
        // A received snapshot may have replaced this one, and removed its file. At the same index, this one
        // replaces a damaged file.
        let newer = |latest: &Snapshot| latest.metadata.index > snapshot.metadata.index || latest == snapshot;
        let mut plan = self.empty_plan(group);
        if let Some(latest) = plan.state.snapshot.as_ref().filter(|latest| newer(latest)) {
            // The replacement of the latest one may be complete, and wait for its own record.
            self.snapshots.group(group).remove_where(|file| file.index < latest.metadata.index);
            return Ok(());
        }
        let descriptor = self.check_descriptor(group, snapshot)?;
        if plan.index.term(descriptor.index).ok() != Some(descriptor.term) {
            return Err(DiskError::Refused(WriteRefusal::SnapshotNotInLog(snapshot.position())));
        }
        let keep = descriptor.index.minus(self.keep_entries);
        plan.index.compact(keep_after.map_or(keep, |after| keep.min(after)));
        plan.state.snapshot = Some(snapshot.clone());
        plan.commit_snapshot();
        self.execute(vec![plan])?;
        self.remove_snapshots(group);
        Ok(())
    }

    /// Removes the files of a group's snapshots that the latest one has replaced.
    fn remove_snapshots(&self, group: GroupId) {
        let latest = self.log(group).view().state.snapshot.clone();
        self.snapshots.group(group).remove_superseded(latest.as_ref());
    }

    fn log(&self, group: GroupId) -> Arc<Log> {
        self.logs.open(group, &ConfState::default())
    }

    /// Reserves some space for when the disk is full, unless it is reserved already.
    ///
    /// # Errors
    /// Returns [`DiskError::Full`] if there isn't enough space.
    pub fn fill_reserve(&self) -> Result<(), DiskError> {
        let filled = self.logs.data_dir.fill_reserve(self.reserve_bytes);
        filled.map_err(|error| self.logs.data_dir.unwritten(RESERVE, error))
    }

    /// Gives up the reserved space, so that further writes succeed although the disk is full. Returns whether
    /// there was any.
    pub fn release_reserve(&self) -> bool {
        self.logs.data_dir.remove(RESERVE).is_ok()
    }

    /// Returns the number of the last write: the number of commits to this directory so far, each with one
    /// flush.
    pub fn last_write(&self) -> u64 {
        self.number
    }

    /// Writes a commit index that is only in memory (see [`write`](LogWriter::write)). Dropping the writer
    /// does this too, but ignores errors.
    ///
    /// # Errors
    /// Returns the same errors as [`write`](LogWriter::write).
    pub fn close(mut self) -> Result<(), DiskError> {
        self.flush_commits()
    }

    /// Like [`close`](LogWriter::close), but keeps the writer.
    ///
    /// # Errors
    /// Returns the same errors as [`write`](LogWriter::write).
    pub fn flush_commits(&mut self) -> Result<(), DiskError> {
        if self.commits_pending.is_empty() || self.failed {
            return Ok(());
        }
        let plans = self.commits_pending.iter().map(|group| self.empty_plan(*group)).collect();
        self.execute(plans)
    }

    fn empty_plan<'a>(&self, group: GroupId) -> Plan<'a> {
        let log = self.log(group);
        let view = log.view();
        Plan {
            group,
            log: Arc::clone(&log),
            index: view.index.clone(),
            state: view.state.clone(),
            batches: Vec::new(),
            stays: view.index.last(),
            cleared: false,
        }
    }

    /// Checks that the snapshot's file exists and has the same metadata.
    fn check_descriptor(&self, group: GroupId, snapshot: &Snapshot) -> Result<SnapshotDescriptor, DiskError> {
        let descriptor = SnapshotDescriptor::of(snapshot).map_err(|_| WriteRefusal::SnapshotDescriptor)?;
        let snapshots = self.snapshots.group(group);
        match snapshots.open(&descriptor) {
            Ok(file) if *file.metadata() == snapshot.metadata => Ok(descriptor),
            Ok(_) => Err(WriteRefusal::SnapshotDescriptor.into()),
            Err(SnapshotError::Gone) => Err(WriteRefusal::SnapshotMissing(snapshot.position()).into()),
            Err(error) => Err(snapshots.explain(snapshot, error)),
        }
    }

    /// Computes the combined effect of the batches on each group. Refuses invalid ones.
    fn plan<'a>(&self, batches: &'a [WriteBatch]) -> Result<BTreeMap<GroupId, Plan<'a>>, DiskError> {
        let mut plans = BTreeMap::new();
        for batch in batches {
            let plan = plans.entry(batch.group).or_insert_with(|| self.empty_plan(batch.group));
            if let Some(snapshot) = &batch.snapshot {
                self.check_descriptor(batch.group, snapshot)?;
                plan.install(snapshot)?;
            }
            for entries in batch.entries.batches() {
                plan.append(entries)?;
            }
            if let Some(hard_state) = batch.hard_state {
                plan.vote(hard_state)?;
            }
        }
        plans.values_mut().try_for_each(Plan::check)?;
        Ok(plans)
    }

    fn execute(&mut self, mut plans: Vec<Plan<'_>>) -> Result<(), DiskError> {
        if !self.wal.renew().inspect_err(|error| self.failed = !error.is_temporary())? {
            self.begin_file_with(None)?;
        } else if self.wal.is_file_full() {
            self.begin_file()?;
        }
        for plan in &mut plans {
            (plan.state.base, plan.state.last) = (plan.index.base(), plan.index.last());
        }
        let parts: Vec<Part<'_>> = plans.iter().map(Plan::part).collect();
        let places = self.commit(|wal, number| wal.commit(number, &parts))?;
        let (mut places, cache_bytes) = (places.into_iter(), self.logs.cache_bytes());
        for plan in plans {
            self.commits_pending.remove(&plan.group);
            plan.show(&mut places, cache_bytes);
        }
        self.wal.remove_unused();
        Ok(())
    }

    /// Begins the next log file with the state of every group. If the oldest file has only few entries that
    /// are still part of a log, copies them, because groups that are idle would keep it forever.
    fn begin_file(&mut self) -> Result<(), DiskError> {
        self.begin_file_with(self.read_obsolete()?)
    }

    /// Reads the oldest log file, if most of the data in the files is obsolete.
    fn read_obsolete(&self) -> Result<Option<Loaded>, DiskError> {
        self.wal.read_oldest(self.needed_bytes())
    }

    /// Returns the bytes of all entries that are part of a log.
    fn needed_bytes(&self) -> u64 {
        let of = |log: &Log| log.view().places.iter().map(|(_, place)| place.len()).sum::<u64>();
        self.logs.all().iter().map(|(_, log)| of(log)).sum()
    }

    /// Begins the next log file with the state of every group, and with the entries of older files.
    fn begin_file_with(&mut self, older: impl IntoIterator<Item = Loaded>) -> Result<(), DiskError> {
        let older = Vec::from_iter(older);
        let (mut copies, dir) = (Vec::new(), &self.logs.data_dir);
        for (group, log) in self.logs.all() {
            let (view, mut entries) = (log.view(), Vec::new());
            for file in &older {
                for entry in view.entries_in(file) {
                    match entry.map_err(Corruption::Entry) {
                        Ok(entry) => entries.push(entry),
                        Err(what) if self.heals => dir.inventory.note(Damage::new(file.name(), what)),
                        Err(what) => return Err(dir.corrupt(what)),
                    }
                }
            }
            entries.sort_by_key(|entry| entry.index);
            copies.push((group, view.state.clone(), entries, Arc::clone(&log)));
        }
        let batches: Vec<[&[Entry]; 1]> = copies.iter().map(|(_, _, entries, _)| [&entries[..]]).collect();
        let parts = copies.iter().zip(&batches);
        let parts: Vec<_> =
            parts.map(|((group, state, ..), batches)| Part { group: *group, state, batches }).collect();
        let mut places = self.commit(|wal, number| wal.begin_file(number, &parts))?.into_iter();
        for (_, _, entries, log) in &copies {
            let mut view = log.view_mut();
            entries.iter().zip(&mut places).for_each(|(entry, place)| view.places.set(entry.index, place));
        }
        self.commits_pending.clear();
        Ok(())
    }

    /// Makes a write durable, and notes its number.
    fn commit(
        &mut self,
        write: impl FnOnce(&mut Wal, u64) -> Result<Vec<Place>, DiskError>,
    ) -> Result<Vec<Place>, DiskError> {
        let number = self.number.saturating_add(1);
        // Until the end, a failure leaves the state on disk unknown.
        self.failed = true;
        let places = write(&mut self.wal, number).inspect_err(|error| {
            self.failed = !error.is_temporary();
        })?;
        let data_dir = &self.logs.data_dir;
        let noted = self.last_write.set(number).map_err(|error| data_dir.unwritten(ACKNOWLEDGED, error));
        // On a full disk, a later write notes its own number.
        noted.or_else(|error| if error.is_temporary() { Ok(()) } else { Err(error) })?;
        data_dir.check_exists()?;
        self.failed = false;
        self.number = number;
        self.logs.set_last_write(number);
        Ok(places)
    }
}

impl<'a> Plan<'a> {
    fn part(&self) -> Part<'_> {
        Part { group: self.group, state: &self.state, batches: &self.batches }
    }

    /// Shows readers what is now on disk. Takes the places of the new entries.
    fn show(self, places: &mut impl Iterator<Item = Place>, cache_bytes: u64) {
        let mut view = self.log.view_mut();
        if self.cleared {
            view.places.clear();
            view.recent.clear();
        } else {
            let base = self.index.base().index;
            drop(view.places.truncate(self.stays));
            drop(view.places.compact(base));
            view.recent.truncate(self.stays);
            view.recent.compact(base);
        }
        view.index = self.index;
        view.state = self.state;
        for (entry, place) in self.batches.into_iter().flatten().zip(places) {
            view.places.set(entry.index, place);
            view.recent.push(entry.clone(), cache_bytes);
        }
    }

    /// Completes the plan, and checks that the state fits the log.
    fn check(&mut self) -> Result<(), WriteRefusal> {
        self.commit_snapshot();
        let (state, last) = (&self.state, self.index.last());
        if state.hard_state.commit > last {
            return Err(WriteRefusal::CommitBeyondLog { commit: state.hard_state.commit, last });
        }
        if state.hard_state.term < self.index.last_term() {
            return Err(WriteRefusal::TermBehindLog(last));
        }
        Ok(())
    }

    /// Everything in a snapshot is committed, even if the hard state doesn't say so yet.
    fn commit_snapshot(&mut self) {
        if let Some(snapshot) = &self.state.snapshot {
            let hard_state = &mut self.state.hard_state;
            hard_state.commit = hard_state.commit.max(snapshot.metadata.index);
        }
    }

    fn install(&mut self, snapshot: &Snapshot) -> Result<(), WriteRefusal> {
        let outdated = |latest: &Snapshot| latest.metadata.index > snapshot.metadata.index;
        if self.state.snapshot.as_ref().is_some_and(outdated) {
            return Err(WriteRefusal::SnapshotOutdated(snapshot.position()));
        }
        self.index = LogIndex::empty(snapshot.position());
        self.state.snapshot = Some(snapshot.clone());
        let hard_state = &mut self.state.hard_state;
        if snapshot.metadata.term > hard_state.term {
            *hard_state = HardState { term: snapshot.metadata.term, vote: None, ..*hard_state };
        }
        self.batches.clear();
        self.stays = snapshot.metadata.index;
        self.cleared = true;
        Ok(())
    }

    /// Replaces the hard state. Refuses to lower the term or change the vote within it, because that would
    /// allow a second vote.
    fn vote(&mut self, new: HardState) -> Result<(), WriteRefusal> {
        let old = self.state.hard_state;
        if new.term < old.term {
            return Err(WriteRefusal::TermGoesBack { from: old.term, to: new.term });
        }
        if new.term == old.term && old.vote.is_some() && new.vote != old.vote {
            return Err(WriteRefusal::SecondVote(new.term));
        }
        self.state.hard_state = new;
        Ok(())
    }

    fn append(&mut self, entries: &'a [Entry]) -> Result<(), WriteRefusal> {
        let Some(first) = entries.first() else { return Ok(()) };
        self.index.replace_tail(entries)?;
        self.stays = self.stays.min(first.index.prev());
        // Earlier batches keep only what this one doesn't replace.
        for batch in &mut self.batches {
            let kept = batch.partition_point(|entry| entry.index < first.index);
            *batch = batch.get(..kept).unwrap_or_default();
        }
        self.batches.push(entries);
        Ok(())
    }
}

impl Drop for LogWriter {
    fn drop(&mut self) {
        // Only a commit index is at stake, and the leader will send it again.
        let _ = self.flush_commits();
    }
}
