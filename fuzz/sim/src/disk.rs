//! A node's simulated disk: pending writes, the contents that survive a crash, and failing reads.

mod delays;
mod pieces;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use raft_core::{
    ConfState, Entries, HardState, Index, InitialState, LogPosition, MemoryStorage, NodeId, Ready, Snapshot,
    Storage, StorageError, Term,
};

use crate::invariant::Invariant;
use crate::storage_suite::Expected;
use crate::store::Store;
use crate::violation::{Check, broken};

use delays::Cache;
pub(crate) use delays::{InProgress, SlowSnapshots};
pub(crate) use pieces::Piece;

/// The ways in which reads fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFault {
    /// The data must be fetched first; a later read succeeds.
    Fetching,
    /// The disk reports an error.
    Error,
}

/// The state of a [`Disk`].
#[derive(Debug)]
struct DiskState<S> {
    /// The simulator's own storage.
    stored: MemoryStorage,
    /// The hard state at the last sync.
    synced: HardState,
    /// The storage to test. It must hold the same as `stored`, and the core reads it instead.
    store: S,
    node: NodeId,
    writes_in_steps: bool,
    /// The configuration that the disk was made with.
    at_first: ConfState,
    /// Pending writes, in order. A crash loses any suffix of them.
    queue: VecDeque<Ready>,
    /// The largest number of entries that a read returns.
    page: usize,
    /// The number of next reads that fail.
    failing: u32,
    fault: Option<ReadFault>,
    /// Whether a read had to wait for a fetch since [`Disk::take_was_fetching`].
    was_fetching: bool,
    /// Whether the core asked for a newer snapshot than there is, since [`Disk::take_wants_snapshot`].
    wants_snapshot: bool,
    /// The number of times that the core asked for a snapshot.
    snapshots_asked: u64,
    /// Whether the disk hangs, so that no snapshot can be taken or sent.
    is_hung: bool,
    /// The number of entries up to `counted_up_to` that were read.
    counted_reads: u64,
    counted_up_to: Index,
    /// The error of a read that should have succeeded.
    failure: Option<String>,
    /// `None` unless the log is cold.
    cache: Option<Cache>,
    /// `None` unless peers get other snapshots than the stored one.
    slow_snapshots: Option<SlowSnapshots>,
}

impl<S: Store> DiskState<S> {
    /// Reports a write that doesn't fit the contents of the disk, which is the core's fault.
    fn fits<T>(&self, result: Result<T, StorageError>) -> Check<T> {
        result.or_else(|error| {
            broken(
                Invariant::ContiguousLog,
                format!("a write doesn't fit the disk of node {}: {error}", self.node),
            )
        })
    }

    /// Reports a failure of the tested storage.
    fn done<T>(&self, result: Result<T, String>) -> Check<T> {
        result.or_else(|why| {
            broken(Invariant::StorageContract, format!("the storage of node {} fails: {why}", self.node))
        })
    }

    fn write(&mut self, ready: &Ready) -> Check {
        if self.writes_in_steps {
            return ready.steps().iter().try_for_each(|step| self.write_step(step));
        }
        let result = self.stored.persist(ready);
        self.fits(result)?;
        let result = self.store.write(ready);
        self.done(result)?;
        if ready.must_sync {
            self.synced = self.stored.hard_state();
        }
        if let Err(why) = self.store.compare_end(&self.stored) {
            return broken(
                Invariant::ContiguousLog,
                format!("the storage of node {} after a write: {why}", self.node),
            );
        }
        self.compact_as_there()
    }

    fn complete_one(&mut self) -> Check<Option<Ready>> {
        let Some(ready) = self.queue.pop_front() else { return Ok(None) };
        self.write(&ready)?;
        Ok(Some(ready))
    }

    /// Drops the entries that the tested storage has dropped.
    fn compact_as_there(&mut self) -> Check {
        let own = self.fits(self.stored.first_index())?;
        let first = self.done(self.store.first(own))?;
        if first == own {
            return Ok(());
        }
        let snapshot = newest(&self.stored).map_or(Index::ZERO, |snapshot| snapshot.metadata.index);
        if first < own || first > snapshot.next() || self.stored.compact(first.prev()).is_err() {
            let node = self.node;
            return broken(
                Invariant::ContiguousLog,
                format!(
                    "the log of node {node} now begins at {first}, not at {own}, but its snapshot is of index {snapshot}"
                ),
            );
        }
        Ok(())
    }

    /// See [`Disk::crash`].
    fn crash(&mut self, survive: usize, torn: bool) -> Check<Option<MemoryStorage>> {
        for _ in 0..survive {
            self.complete_one()?;
        }
        let torn = if torn { self.queue.pop_front() } else { None };
        let half = torn.as_ref().filter(|_| S::NONE).and_then(|ready| self.half_of(ready));
        self.queue.clear();
        (self.failing, self.was_fetching, self.wants_snapshot, self.failure) = (0, false, false, None);
        let result = self.store.crash(torn.as_ref());
        self.done(result)?;
        if let Some(ready) = torn.filter(|_| !S::NONE)
            && self.is_whole(&ready)?
        {
            return Ok(half);
        }
        let DiskState { stored, synced, store, at_first, node, .. } = self;
        match store.compare(&Expected { stored, synced: *synced, at_first }) {
            Ok(found) => {
                stored.set_hard_state(found);
                Ok(half)
            }
            Err(why) => {
                broken(Invariant::FaithfulRestart, format!("the storage of node {node} after a crash: {why}"))
            }
        }
    }

    /// Returns what a storage would hold that kept this write's entries but lost its term. Returns `None` if
    /// losing the term makes no difference.
    fn half_of(&self, ready: &Ready) -> Option<MemoryStorage> {
        let term = self.stored.hard_state().term;
        if ready.snapshot.is_some() || ready.entries.last().is_none_or(|last| last.term <= term) {
            return None;
        }
        let mut half = self.stored.clone();
        let mut entries = Ready::default();
        entries.entries = ready.entries.clone();
        half.persist(&entries).ok().map(|()| half)
    }

    /// Returns whether the write that the crash interrupted reached the tested storage completely. If so, it
    /// counts as written.
    fn is_whole(&mut self, ready: &Ready) -> Check<bool> {
        let mut stored = self.stored.clone();
        let result = stored.persist(ready);
        self.fits(result)?;
        let synced = if ready.must_sync { stored.hard_state() } else { self.synced };
        let expected = Expected { stored: &stored, synced, at_first: &self.at_first };
        let Ok(found) = self.store.compare(&expected) else { return Ok(false) };
        stored.set_hard_state(found);
        (self.stored, self.synced) = (stored, synced);
        Ok(true)
    }
}

fn newest(storage: &impl Storage) -> Option<Snapshot> {
    storage.snapshot(Index::ZERO, NodeId::new(1)?).ok()
}

/// A disk that a node reads while the simulation writes to it. If there is a storage to test, the disk holds
/// it and compares it with the expected contents.
#[derive(Debug)]
pub struct Disk<S = ()>(Rc<RefCell<DiskState<S>>>);

impl<S> Clone for Disk<S> {
    fn clone(&self) -> Disk<S> {
        Disk(Rc::clone(&self.0))
    }
}

impl<S: Store> Disk<S> {
    /// Returns an empty disk for a node that starts with this configuration.
    pub fn new(node: NodeId, conf_state: ConfState, store: S) -> Disk<S> {
        Disk(Rc::new(RefCell::new(DiskState {
            stored: MemoryStorage::with_conf_state(conf_state.clone()),
            synced: HardState::default(),
            store,
            node,
            writes_in_steps: false,
            at_first: conf_state,
            queue: VecDeque::new(),
            page: usize::MAX,
            failing: 0,
            fault: None,
            was_fetching: false,
            wants_snapshot: false,
            snapshots_asked: 0,
            is_hung: false,
            counted_reads: 0,
            counted_up_to: Index::ZERO,
            failure: None,
            cache: None,
            slow_snapshots: None,
        })))
    }

    /// Lets a new cluster begin with this snapshot instead of an empty log, so that nodes that join later
    /// need a snapshot too.
    ///
    /// # Errors
    /// Returns a violation if the snapshot is invalid or can't be written.
    pub fn found(&self, snapshot: Snapshot) -> Check {
        let LogPosition { term, index } = snapshot.position();
        let mut ready = Ready::default();
        ready.snapshot = Some(self.receive(snapshot)?);
        ready.hard_state = Some(HardState { term, vote: None, commit: index, catching_up: false });
        ready.must_sync = true;
        self.write_now(&ready)
    }

    /// Queues the write that a `Ready` asks for.
    pub fn submit(&self, ready: Ready) {
        self.0.borrow_mut().queue.push_back(ready);
    }

    /// Returns the number of pending writes.
    pub fn queued(&self) -> usize {
        self.0.borrow().queue.len()
    }

    /// Writes a `Ready` at once.
    ///
    /// # Errors
    /// Returns a violation if the write doesn't fit the contents of the disk (`ContiguousLog`), which is the
    /// core's fault; if the tested storage can't write it; or if that storage holds something else
    /// afterwards.
    pub fn write_now(&self, ready: &Ready) -> Check {
        self.0.borrow_mut().write(ready)
    }

    /// Completes the oldest pending write, and returns it.
    ///
    /// # Errors
    /// As [`write_now`](Disk::write_now).
    pub fn complete_one(&self) -> Check<Option<Ready>> {
        self.0.borrow_mut().complete_one()
    }

    /// Takes the oldest pending write without writing it.
    pub(crate) fn take_oldest(&self) -> Option<Ready> {
        self.0.borrow_mut().queue.pop_front()
    }

    /// Simulates a crash. The first `survive` pending writes reach the disk, and the others are lost. If
    /// `torn` is set, the crash interrupts the first of the others halfway. The storage must detect that, and
    /// hold that write completely or not at all. Data that wasn't synced may be lost as well.
    ///
    /// Returns what the disk would hold if it took half of that write for all of it. Returns `None` if the
    /// core couldn't notice the difference.
    ///
    /// # Errors
    /// As [`write_now`](Disk::write_now), or a violation if the storage doesn't hold what it should
    /// (`FaithfulRestart`).
    pub fn crash(&self, survive: usize, torn: bool) -> Check<Option<MemoryStorage>> {
        self.0.borrow_mut().crash(survive, torn)
    }

    /// Loses the vote, although it was reported as durable.
    pub fn lose_vote(&self) {
        let DiskState { stored, synced, .. } = &mut *self.0.borrow_mut();
        synced.vote = None;
        stored.set_hard_state(*synced);
    }

    /// Makes the next `count` reads fail.
    pub fn fail_reads(&self, count: u32, fault: ReadFault) {
        let mut state = self.0.borrow_mut();
        (state.failing, state.fault) = (count, Some(fault));
    }

    /// Limits how many entries a read returns. The core must then read the rest separately.
    pub fn give_at_most(&self, entries: usize) {
        self.0.borrow_mut().page = entries;
    }

    /// Returns whether a read had to wait for a fetch since the last call.
    pub fn take_was_fetching(&self) -> bool {
        std::mem::take(&mut self.0.borrow_mut().was_fetching)
    }

    /// Returns whether the core asked for a newer snapshot than there is since the last call.
    pub fn take_wants_snapshot(&self) -> bool {
        std::mem::take(&mut self.0.borrow_mut().wants_snapshot)
    }

    /// Returns how often the core asked for a snapshot.
    pub fn snapshots_asked(&self) -> u64 {
        self.0.borrow().snapshots_asked
    }

    /// Stores a snapshot of the state machine durably, and drops the log up to `compact`.
    ///
    /// # Errors
    /// Returns a violation if the storage fails or drops anything else.
    pub fn keep_snapshot(&self, snapshot: Snapshot, compact: Index) -> Check {
        let snapshot = self.receive(snapshot)?;
        let mut state = self.0.borrow_mut();
        let result = state.store.keep(&snapshot, compact);
        state.done(result)?;
        state.stored.set_snapshot(snapshot);
        if S::NONE {
            // It's fine if there is nothing to drop.
            let _ = state.stored.compact(compact);
        }
        state.compact_as_there()
    }

    /// Converts a snapshot that contains the complete state into one that can be written.
    ///
    /// # Errors
    /// Returns a violation if the storage can't take the snapshot.
    pub fn receive(&self, snapshot: Snapshot) -> Check<Snapshot> {
        let mut state = self.0.borrow_mut();
        let result = state.store.receive(snapshot);
        state.done(result)
    }

    /// Returns the snapshot with the complete state.
    ///
    /// # Errors
    /// Returns a violation if the storage can't read the state.
    pub fn with_state(&self, snapshot: &Snapshot) -> Check<Snapshot> {
        let state = self.0.borrow();
        let data = state.done(state.store.state_of(snapshot))?;
        Ok(Snapshot { data, metadata: snapshot.metadata.clone() })
    }

    /// Completes a fetch.
    pub fn fetch(&self) {
        let mut state = self.0.borrow_mut();
        state.store.fetch();
        state.cache.iter_mut().for_each(Cache::finish_fetches);
    }

    /// Loads all entries of a cold log that the core has asked for.
    pub(crate) fn load_whole_ranges(&self) {
        self.0.borrow_mut().cache.iter_mut().for_each(Cache::load_whole_ranges);
    }

    /// Makes each entry wait for a [fetch](Disk::fetch), and forgets those that were loaded.
    pub(crate) fn make_cold(&self) {
        self.0.borrow_mut().cache = Some(Cache::at_start());
    }

    /// Gives peers only the snapshots that were taken for them, and forgets any so far.
    pub(crate) fn make_snapshots_slow(&self) {
        self.0.borrow_mut().slow_snapshots = Some(SlowSnapshots::default());
    }

    /// Changes the slow snapshots, if this disk has those.
    pub(crate) fn slow_snapshots<T>(&self, change: impl FnOnce(&mut SlowSnapshots) -> T) -> Option<T> {
        self.0.borrow_mut().slow_snapshots.as_mut().map(change)
    }

    /// Returns the part of a range that needs no fetch.
    fn loaded(&self, range: Range<Index>) -> Result<Range<Index>, StorageError> {
        let DiskState { cache, stored, was_fetching, .. } = &mut *self.0.borrow_mut();
        match cache {
            Some(cache) if stored.first_index()? <= range.start && !range.is_empty() => {
                cache.loaded(range).inspect_err(|_| *was_fetching = true)
            }
            Some(_) | None => Ok(range),
        }
    }

    /// Checks that no read has failed unexpectedly since the last call.
    ///
    /// # Errors
    /// Returns a violation if the storage couldn't read, although no fault was simulated.
    pub fn check_reads(&self) -> Check {
        let mut state = self.0.borrow_mut();
        let result = state.failure.take().map_or(Ok(()), Err);
        state.done(result)
    }

    /// Returns the newest snapshot, from which a restart would begin.
    pub fn newest_snapshot(&self) -> Option<Snapshot> {
        let state = self.0.borrow();
        newest(state.store.reads(&state.stored))
    }

    /// Reads the log that would survive a crash.
    pub fn look<T>(&self, look: impl FnOnce(&MemoryStorage) -> T) -> T {
        look(&self.0.borrow().stored)
    }

    /// Returns the hard state that would survive a crash.
    pub fn synced(&self) -> HardState {
        self.0.borrow().synced
    }

    /// Returns the durable term at `index`, or `None` if the log doesn't hold that entry.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.0.borrow().stored.term(index).ok()
    }

    /// Returns whether the entry is durable, or compacted.
    pub fn holds(&self, index: Index, term: Term) -> bool {
        match self.0.borrow().stored.term(index) {
            Ok(stored) => stored == term,
            Err(error) => matches!(error, StorageError::Compacted),
        }
    }

    /// Returns the last durable index.
    pub fn last(&self) -> Index {
        self.look(|stored| stored.last_index().unwrap_or_default())
    }

    /// Returns the end of the durable log.
    pub(crate) fn last_position(&self) -> LogPosition {
        let index = self.last();
        LogPosition::new(self.term_at(index).unwrap_or_default(), index)
    }

    /// Returns the index of a snapshot that is queued but not written yet.
    pub fn queued_snapshot(&self) -> Option<Index> {
        let state = self.0.borrow();
        let mut queue = state.queue.iter().rev();
        queue.find_map(|ready| ready.snapshot.as_ref()).map(|snapshot| snapshot.metadata.index)
    }

    /// Sets the number of reads that will fail, and returns the previous one.
    pub(crate) fn set_failing(&self, count: u32) -> u32 {
        std::mem::replace(&mut self.0.borrow_mut().failing, count)
    }

    pub(crate) fn set_hung(&self, is_hung: bool) {
        self.0.borrow_mut().is_hung = is_hung;
    }

    pub(crate) fn is_hung(&self) -> bool {
        self.0.borrow().is_hung
    }

    /// Begins a new count of the entries up to `index` that are read.
    pub(crate) fn count_reads_up_to(&self, index: Index) {
        let mut state = self.0.borrow_mut();
        (state.counted_reads, state.counted_up_to) = (0, index);
    }

    pub(crate) fn counted_reads(&self) -> u64 {
        self.0.borrow().counted_reads
    }

    fn read<T>(&self, look: impl FnOnce(&S::Reads) -> Result<T, StorageError>) -> Result<T, StorageError> {
        let mut state = self.0.borrow_mut();
        if state.failing > 0 {
            state.failing -= 1;
            return Err(match state.fault {
                Some(ReadFault::Error) => StorageError::Other("the disk can't be read".into()),
                Some(ReadFault::Fetching) | None => {
                    state.was_fetching = true;
                    StorageError::Fetching
                }
            });
        }
        let result = look(state.store.reads(&state.stored));
        if !S::NONE {
            match &result {
                Err(StorageError::Fetching) => state.was_fetching = true,
                Err(StorageError::Other(error)) => state.failure = Some(error.to_string()),
                _ => {}
            }
        }
        result
    }
}

impl<S: Store> Storage for Disk<S> {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        let state = self.0.borrow();
        state.store.reads(&state.stored).initial_state()
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        self.read(S::Reads::first_index)
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        self.read(S::Reads::last_index)
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.read(|stored| stored.term(index))
    }

    fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        let (page, start) = (self.0.borrow().page, range.start);
        let range = self.loaded(range)?;
        let entries = self.read(|stored| stored.entries(range, max_bytes))?;
        let mut state = self.0.borrow_mut();
        state.counted_reads += state.counted_up_to.next().since(start).min(entries.len().min(page) as u64);
        Ok(if entries.len() > page { entries.slice(..page) } else { entries })
    }

    fn snapshot(&self, at_least: Index, to: NodeId) -> Result<Snapshot, StorageError> {
        self.0.borrow_mut().snapshots_asked += 1;
        let result = if self.is_hung() {
            Err(StorageError::SnapshotTemporarilyUnavailable)
        } else if let Some(result) = self.slow_snapshots(|slow| slow.get(at_least)) {
            result
        } else {
            self.read(|stored| stored.snapshot(at_least, to))
        };
        if matches!(result, Err(StorageError::SnapshotTemporarilyUnavailable)) {
            self.0.borrow_mut().wants_snapshot = true;
        }
        result
    }
}
