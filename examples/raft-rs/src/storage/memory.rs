//! A log in memory.

use std::collections::VecDeque;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use protobuf::Message as _;
use tikv_proto::eraftpb::{ConfState, Entry, HardState, Snapshot};

use super::{GetEntriesContext, RaftState, Storage};
use crate::convert::Field;
use crate::convert::entry::has_only_data;
use crate::errors::{Result, StorageError};
use crate::util::fitting;

/// A log in memory, for tests and examples. Its clones share it. Its snapshots have no data.
#[derive(Clone, Default)]
pub struct MemStorage(Arc<RwLock<MemStorageCore>>);

/// The contents of a [`MemStorage`].
#[derive(Default)]
pub struct MemStorageCore {
    state: RaftState,
    entries: VecDeque<Kept>,
    /// The index and the term of the entry before the first.
    before: (u64, u64),
    fails_next_snapshot: bool,
    is_fetching: bool,
    fetched_for: Option<GetEntriesContext>,
}

/// An entry without its index. A plain one takes less than half the memory of an [`Entry`].
enum Kept {
    Plain { term: u64, data: Bytes },
    Other(Box<Entry>),
}

impl Kept {
    #[inline(always)]
    fn of(entry: &Entry) -> Kept {
        if has_only_data(entry) {
            Kept::Plain { term: entry.term, data: Clone::clone(&entry.data).into() }
        } else {
            Kept::Other(Box::new(entry.clone()))
        }
    }

    #[inline(always)]
    fn at(&self, index: u64) -> Entry {
        match self {
            Kept::Plain { term, data } => {
                Entry { term: *term, index, data: Field::of(data), ..Entry::default() }
            }
            Kept::Other(entry) => Entry::clone(entry),
        }
    }

    fn term(&self) -> u64 {
        match self {
            Kept::Plain { term, .. } => *term,
            Kept::Other(entry) => entry.term,
        }
    }

    /// Returns the encoded size, in bytes.
    fn size(&self, index: u64) -> u64 {
        let field = |number: u64| if number == 0 { 0 } else { 2 + u64::from(number.ilog2() / 7) };
        match self {
            Kept::Plain { term, data } => {
                field(*term) + field(index) + field(data.len() as u64) + data.len() as u64
            }
            Kept::Other(entry) => entry.compute_size().into(),
        }
    }
}

impl MemStorage {
    /// Returns an empty log without members.
    pub fn new() -> MemStorage {
        MemStorage::default()
    }

    /// Returns an empty log with these members, such as `(voters, learners)`.
    pub fn new_with_conf_state<T>(conf_state: T) -> MemStorage
    where
        ConfState: From<T>,
    {
        let storage = MemStorage::new();
        storage.initialize_with_conf_state(conf_state);
        storage
    }

    /// Sets the first members.
    pub fn initialize_with_conf_state<T>(&self, conf_state: T)
    where
        ConfState: From<T>,
    {
        self.wl().set_conf_state(conf_state.into());
    }

    /// Locks the contents for reading.
    pub fn rl(&self) -> RwLockReadGuard<'_, MemStorageCore> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the contents for writing.
    pub fn wl(&self) -> RwLockWriteGuard<'_, MemStorageCore> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl MemStorageCore {
    /// Returns the hard state.
    pub fn hard_state(&self) -> &HardState {
        &self.state.hard_state
    }

    /// Returns the hard state, for a change.
    pub fn mut_hard_state(&mut self) -> &mut HardState {
        &mut self.state.hard_state
    }

    /// Stores the hard state.
    pub fn set_hardstate(&mut self, hard_state: HardState) {
        self.state.hard_state = hard_state;
    }

    /// Stores the members.
    pub fn set_conf_state(&mut self, conf_state: ConfState) {
        self.state.conf_state = conf_state;
    }

    /// Sets the commit index of the hard state to `index`, and its term to that of the entry there.
    ///
    /// # Errors
    /// Returns [`StorageError::Compacted`] or [`StorageError::Unavailable`] if the log lacks the entry.
    pub fn commit_to(&mut self, index: u64) -> Result<()> {
        self.state.hard_state.term = self.term(index)?;
        self.state.hard_state.commit = index;
        Ok(())
    }

    /// Calls [`commit_to`](MemStorageCore::commit_to), and stores the members if there are any.
    ///
    /// # Errors
    /// Returns the errors of that method.
    pub fn commit_to_and_set_conf_states(&mut self, index: u64, conf_state: Option<ConfState>) -> Result<()> {
        self.commit_to(index)?;
        conf_state.into_iter().for_each(|conf_state| self.set_conf_state(conf_state));
        Ok(())
    }

    /// Replaces the log and the members by a snapshot's, and drops its data.
    ///
    /// # Errors
    /// Returns [`StorageError::SnapshotOutOfDate`] if the snapshot's entry is compacted away.
    pub fn apply_snapshot(&mut self, mut snapshot: Snapshot) -> Result<()> {
        let mut metadata = snapshot.take_metadata();
        if metadata.index <= self.before.0 {
            return Err(StorageError::SnapshotOutOfDate.into());
        }
        self.entries.clear();
        self.before = (metadata.index, metadata.term);
        self.set_conf_state(metadata.take_conf_state());
        let hard_state = self.mut_hard_state();
        (hard_state.term, hard_state.commit) = (hard_state.term.max(metadata.term), metadata.index);
        Ok(())
    }

    /// Drops the entries before `first`.
    ///
    /// # Errors
    /// Returns [`StorageError::Unavailable`] if the log ends before them.
    pub fn compact(&mut self, first: u64) -> Result<()> {
        let last = first.saturating_sub(1);
        if last > self.before.0 {
            let term = self.term(last)?;
            self.entries.drain(..self.offset(first)?);
            self.before = (last, term);
        }
        Ok(())
    }

    /// Appends entries, in the place of any that have their indexes or higher ones.
    ///
    /// # Errors
    /// Returns [`StorageError::Compacted`] if they begin before the log, and [`StorageError::Unavailable`] if
    /// they would leave a gap.
    pub fn append(&mut self, entries: &[Entry]) -> Result<()> {
        if let Some(first) = entries.first() {
            self.entries.truncate(self.offset(first.index)?);
            self.entries.extend(entries.iter().map(Kept::of));
        }
        Ok(())
    }

    /// Lets the next request for a snapshot fail, for tests.
    pub fn trigger_snap_unavailable(&mut self) {
        self.fails_next_snapshot = true;
    }

    /// Sets whether the storage pretends to load entries in the background, for tests.
    pub fn trigger_log_unavailable(&mut self, is_fetching: bool) {
        self.is_fetching = is_fetching;
    }

    /// Returns the context of the last read for which it has pretended that.
    pub fn take_get_entries_context(&mut self) -> Option<GetEntriesContext> {
        self.fetched_for.take()
    }

    fn last_index(&self) -> u64 {
        self.before.0 + self.entries.len() as u64
    }

    /// Returns the position in `entries` of an index, which may be the one after the last.
    fn offset(&self, index: u64) -> Result<usize> {
        match index.checked_sub(self.before.0 + 1).map(usize::try_from) {
            Some(Ok(offset)) if offset <= self.entries.len() => Ok(offset),
            Some(_) => Err(StorageError::Unavailable.into()),
            None => Err(StorageError::Compacted.into()),
        }
    }

    fn term(&self, index: u64) -> Result<u64> {
        if index == self.before.0 {
            return Ok(self.before.1);
        }
        let entry = self.entries.get(self.offset(index)?);
        entry.map(Kept::term).ok_or_else(|| StorageError::Unavailable.into())
    }
}

impl Storage for MemStorage {
    fn initial_state(&self) -> Result<RaftState> {
        Ok(self.rl().state.clone())
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        let mut log = self.wl();
        let range = log.offset(low)?..log.offset(high.max(low))?;
        if log.is_fetching && context.can_async() {
            log.fetched_for = Some(context);
            return Err(StorageError::LogTemporarilyUnavailable.into());
        }
        let entries = log.entries.range(range).enumerate().map(|(at, entry)| (entry, low + at as u64));
        let count = fitting(entries.clone().map(|(entry, index)| entry.size(index)), max_size.into());
        Ok(entries.take(count).map(|(entry, index)| entry.at(index)).collect())
    }

    fn term(&self, idx: u64) -> Result<u64> {
        self.rl().term(idx)
    }

    fn first_index(&self) -> Result<u64> {
        Ok(self.rl().before.0 + 1)
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.rl().last_index())
    }

    /// Returns a snapshot at the stored commit index, once that has reached `request_index`.
    fn snapshot(&self, request_index: u64, _to: u64) -> Result<Snapshot> {
        let mut log = self.wl();
        let index = log.hard_state().commit.max(log.before.0);
        if std::mem::take(&mut log.fails_next_snapshot) || index < request_index {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        let mut snapshot = Snapshot::default();
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (index, log.term(index)?);
        metadata.set_conf_state(log.state.conf_state.clone());
        Ok(snapshot)
    }
}
