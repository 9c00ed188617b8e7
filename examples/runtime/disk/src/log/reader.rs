//! Read access to the log, for the core.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use raft_proto::{ConfState, Entry, HardState, Index, NodeId, Snapshot, Term};

use super::index::LogIndex;
use super::indexed_deque::IndexedDeque;
use super::record::State;
use super::wal::{self, Loaded, Place};
use crate::address_book::Uid;
use crate::data_dir::DataDir;
use crate::error::ReadError;
use crate::group::GroupId;
use crate::inventory::Damage;

/// Reads the log of a group while another thread writes it. Bounds, terms and the latest entries come from
/// memory.
#[derive(Clone, Debug)]
pub struct LogReader {
    log: Arc<Log>,
    logs: Arc<Logs>,
}

/// The logs of all groups.
#[derive(Debug)]
pub(crate) struct Logs {
    groups: RwLock<BTreeMap<GroupId, Arc<Log>>>,
    last_write: AtomicU64,
    cache_bytes: u64,
    pub(crate) data_dir: Arc<DataDir>,
}

/// The log of a group.
#[derive(Debug)]
pub(crate) struct Log {
    view: RwLock<View>,
    /// The highest snapshot index that was requested but not available, or zero.
    wanted_snapshot: AtomicU64,
    applied_at_start: Index,
}

/// The log as readers see it.
///
/// The writer changes it after each commit. The files of entries that a reader found here stay until it has
/// read them.
#[derive(Debug, Default)]
pub(crate) struct View {
    pub(crate) index: LogIndex,
    pub(crate) places: IndexedDeque<Place>,
    pub(crate) recent: Recent,
    pub(crate) state: State,
}

impl View {
    /// Returns the entries that are stored in this file, or the index of each that is lost. A damaged one may
    /// still be in memory.
    pub(crate) fn entries_in(&self, file: &Loaded) -> impl Iterator<Item = Result<Entry, Index>> {
        self.places.iter().filter_map(move |(index, place)| {
            let cached = |_| self.recent.range(index..index.next()).next().cloned().ok_or(index);
            Some(file.entry(index, place)?.or_else(cached))
        })
    }
}

impl Log {
    pub(crate) fn new(view: View) -> Log {
        let applied_at_start = view.state.snapshot.as_ref().map_or(Index::ZERO, |s| s.metadata.index);
        Log { view: RwLock::new(view), wanted_snapshot: AtomicU64::new(0), applied_at_start }
    }

    // A poisoned lock is harmless, because the view is consistent after each step.
    pub(crate) fn view(&self) -> RwLockReadGuard<'_, View> {
        self.view.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn view_mut(&self) -> RwLockWriteGuard<'_, View> {
        self.view.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Logs {
    pub(crate) fn new(
        data_dir: Arc<DataDir>,
        cache_bytes: u64,
        number: u64,
        groups: BTreeMap<GroupId, Arc<Log>>,
    ) -> Logs {
        Logs { groups: RwLock::new(groups), last_write: AtomicU64::new(number), cache_bytes, data_dir }
    }

    /// Returns the log of a group. If it is new, it is empty and starts from this configuration.
    pub(crate) fn open(&self, group: GroupId, bootstrap: &ConfState) -> Arc<Log> {
        if let Some(log) = self.get(group) {
            return log;
        }
        let mut groups = self.groups.write().unwrap_or_else(PoisonError::into_inner);
        let state = || State { bootstrap: bootstrap.clone(), ..State::default() };
        let empty = || Arc::new(Log::new(View { state: state(), ..View::default() }));
        Arc::clone(groups.entry(group).or_insert_with(empty))
    }

    pub(crate) fn get(&self, group: GroupId) -> Option<Arc<Log>> {
        self.groups.read().unwrap_or_else(PoisonError::into_inner).get(&group).cloned()
    }

    pub(crate) fn remove(&self, group: GroupId) {
        self.groups.write().unwrap_or_else(PoisonError::into_inner).remove(&group);
    }

    pub(crate) fn all(&self) -> Vec<(GroupId, Arc<Log>)> {
        let groups = self.groups.read().unwrap_or_else(PoisonError::into_inner);
        groups.iter().map(|(group, log)| (*group, Arc::clone(log))).collect()
    }

    /// Returns the number of bytes of the latest entries that each group keeps in memory.
    pub(crate) fn cache_bytes(&self) -> u64 {
        let groups = self.groups.read().unwrap_or_else(PoisonError::into_inner).len() as u64;
        self.cache_bytes / groups.max(1)
    }

    pub(crate) fn set_last_write(&self, number: u64) {
        self.last_write.store(number, Ordering::Release);
    }
}

impl LogReader {
    pub(crate) fn new(log: Arc<Log>, logs: Arc<Logs>) -> LogReader {
        LogReader { log, logs }
    }

    /// Returns the log of another group in the same directory. If the group is new, its log is empty and
    /// starts from this configuration. It is on disk after its first write.
    pub fn group(&self, group: GroupId, bootstrap: &ConfState) -> LogReader {
        LogReader { log: self.logs.open(group, bootstrap), logs: Arc::clone(&self.logs) }
    }

    /// Returns the groups that have entries or a snapshot in this directory, in ascending order.
    pub fn groups(&self) -> Vec<GroupId> {
        let logs = self.logs.all().into_iter();
        logs.filter(|(_, log)| !log.view().index.last().is_zero()).map(|(group, _)| group).collect()
    }

    /// Like [`groups`](LogReader::groups), and includes those whose log is empty.
    #[doc(hidden)]
    pub fn open_groups(&self) -> Vec<GroupId> {
        self.logs.all().into_iter().map(|(group, _)| group).collect()
    }

    /// Returns whether this group has neither members nor a term.
    #[doc(hidden)]
    pub fn is_blank(&self) -> bool {
        self.log.view().state == State::default()
    }

    /// Returns whether this node is an initial voter of the group. One that joined or restored it isn't.
    #[doc(hidden)]
    pub fn is_bootstrapped(&self) -> bool {
        !self.log.view().state.bootstrap.voters.is_empty()
    }

    /// Sets the initial configuration of a group that has never written anything.
    #[doc(hidden)]
    pub fn set_bootstrap(&self, bootstrap: ConfState) {
        self.log.view_mut().state.bootstrap = bootstrap;
    }

    /// Returns whether the data directory was deleted since it was opened, or another has taken its place.
    #[doc(hidden)]
    pub fn is_displaced(&self) -> bool {
        matches!(self.logs.data_dir.check_exists(), Err(crate::error::DiskError::Deleted { .. }))
    }

    /// Frees the data directory although handles to it remain. They must not write afterwards.
    #[doc(hidden)]
    pub fn unlock_directory(&self) {
        self.logs.data_dir.unlock();
    }

    #[doc(hidden)]
    pub fn uid(&self) -> Uid {
        self.logs.data_dir.uid()
    }

    /// Returns the files of the whole directory that are known to be damaged, and aren't
    /// [healed](crate::LogWriter::heal) yet.
    #[doc(hidden)]
    pub fn damage(&self) -> Vec<Damage> {
        self.logs.data_dir.inventory.damage()
    }

    /// Returns the last hard state, and the configuration of the latest snapshot or else of the bootstrap.
    pub fn initial_state(&self) -> (HardState, ConfState) {
        let view = self.log.view();
        (view.state.hard_state, view.state.conf_state().clone())
    }

    /// Returns the index of the latest snapshot when the directory was opened, or zero. The caller restores
    /// the state machine from that snapshot, and passes its metadata to `NodeBuilder::applied`.
    pub fn applied_at_start(&self) -> Index {
        self.log.applied_at_start
    }

    /// Returns the first available index.
    pub fn first_index(&self) -> Index {
        self.log.view().index.base().index.next()
    }

    /// Returns the index of the last entry.
    pub fn last_index(&self) -> Index {
        self.log.view().index.last()
    }

    /// Returns the number of writes to this directory so far. Each takes one flush and can hold many entries.
    /// See [`LogWriter::last_write`](crate::LogWriter::last_write).
    pub fn last_write(&self) -> u64 {
        self.logs.last_write.load(Ordering::Acquire)
    }

    /// Returns the term of an entry. Also works for the index before the first entry.
    ///
    /// # Errors
    /// Returns an error if the index is outside the log.
    pub fn term(&self, index: Index) -> Result<Term, ReadError> {
        self.log.view().index.term(index)
    }

    /// Appends the entries in `range` to `into`. Stops before their total encoded size exceeds `max_bytes`,
    /// but always appends at least one.
    ///
    /// # Errors
    /// Returns an error if the range is outside the log or an entry is damaged.
    pub fn entries(
        &self,
        range: Range<Index>,
        max_bytes: u64,
        into: &mut Vec<Entry>,
    ) -> Result<(), ReadError> {
        if range.is_empty() {
            return Ok(());
        }
        let mut recent = Vec::new();
        let (places, first) = {
            let view = self.log.view();
            if range.start <= view.index.base().index {
                return Err(ReadError::Compacted);
            }
            if range.end > view.index.last().next() {
                return Err(ReadError::Unavailable);
            }
            let split = view.recent.first().map_or(range.end, |first| first.clamp(range.start, range.end));
            let mut limit = Limit::new(max_bytes);
            let on_disk = view.places.range(range.start..split);
            let places: Vec<_> =
                on_disk.take_while(|place| limit.admits(place.entry_len())).cloned().collect();
            let in_memory = view.recent.range(split..range.end);
            recent.extend(in_memory.take_while(|entry| limit.admits(entry.encoded_len())).cloned());
            (places, range.start)
        };
        let read = wal::read(&self.logs.data_dir, first, &places, |entry| {
            into.push(entry);
            Ok(())
        });
        read.map_err(ReadError::Disk)?;
        into.append(&mut recent);
        Ok(())
    }

    /// Returns the latest snapshot if it covers `at_least`. Otherwise remembers the request for
    /// [`wanted_snapshot`](LogReader::wanted_snapshot).
    ///
    /// # Errors
    /// Returns [`ReadError::NoSnapshot`] if no snapshot covers `at_least`.
    pub fn snapshot(&self, at_least: Index, _to: NodeId) -> Result<Snapshot, ReadError> {
        match self.latest_snapshot() {
            Some(snapshot) if snapshot.metadata.index >= at_least => Ok(snapshot),
            _ => {
                self.log.wanted_snapshot.fetch_max(at_least.get().max(1), Ordering::Relaxed);
                Err(ReadError::NoSnapshot)
            }
        }
    }

    /// Returns the latest snapshot.
    pub fn latest_snapshot(&self) -> Option<Snapshot> {
        self.log.view().state.snapshot.clone()
    }

    pub(crate) fn snapshot_index(&self) -> Index {
        self.log.view().state.snapshot.as_ref().map_or(Index::ZERO, |snapshot| snapshot.metadata.index)
    }

    /// Returns the latest snapshot of each group that has one.
    pub(crate) fn latest_snapshots(&self) -> impl Iterator<Item = (GroupId, Snapshot)> {
        self.logs
            .all()
            .into_iter()
            .filter_map(|(group, log)| Some((group, log.view().state.snapshot.clone()?)))
    }

    /// Returns the index that a new snapshot must cover, if the core requested one that wasn't available
    /// since the last call. The caller should then make a snapshot.
    pub fn wanted_snapshot(&self) -> Option<Index> {
        match self.log.wanted_snapshot.swap(0, Ordering::Relaxed) {
            0 => None,
            index => Some(Index::new(index)),
        }
    }
}

/// Counts bytes up to a maximum. The first item always fits.
struct Limit {
    /// `None` once an item didn't fit.
    left: Option<u64>,
    is_first: bool,
}

impl Limit {
    fn new(max_bytes: u64) -> Limit {
        Limit { left: Some(max_bytes), is_first: true }
    }

    /// Returns whether the next item fits, after all earlier ones did.
    fn admits(&mut self, bytes: u64) -> bool {
        let rest = self.left.and_then(|left| left.checked_sub(bytes));
        self.left = rest.or(self.is_first.then_some(0));
        self.is_first = false;
        self.left.is_some()
    }
}

/// The latest entries.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    entries: IndexedDeque<Entry>,
    bytes: u64,
}

impl Recent {
    fn first(&self) -> Option<Index> {
        self.entries.first()
    }

    fn range(&self, range: Range<Index>) -> impl Iterator<Item = &Entry> {
        self.entries.range(range)
    }

    pub(crate) fn clear(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }

    /// Removes the entries after this index.
    pub(crate) fn truncate(&mut self, last: Index) {
        let gone: u64 = self.entries.truncate(last).map(|entry| entry.encoded_len()).sum();
        self.bytes = self.bytes.saturating_sub(gone);
    }

    /// Removes the entries up to this index.
    pub(crate) fn compact(&mut self, to: Index) {
        let gone: u64 = self.entries.compact(to).map(|entry| entry.encoded_len()).sum();
        self.bytes = self.bytes.saturating_sub(gone);
    }

    /// Appends an entry, which must follow the last one. Then removes the oldest entries until the others
    /// have at most `limit` bytes.
    pub(crate) fn push(&mut self, entry: Entry, limit: u64) {
        self.bytes = self.bytes.saturating_add(entry.encoded_len());
        self.entries.set(entry.index, entry);
        while self.bytes > limit
            && let Some(first) = self.first()
        {
            self.compact(first);
        }
    }
}
