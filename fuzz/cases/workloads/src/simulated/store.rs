//! The storage of a simulated node. It counts its reads, and may be cold or take slow snapshots.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use raft_core::{
    Entries, Index, InitialState, LogPosition, MemoryStorage, NodeId, RawNode, Snapshot, Storage,
    StorageError, Term,
};

use super::model::Log;

/// The number of fetched pages that stay in memory.
const PAGES: usize = 16;
/// The election timeouts that a snapshot takes. Applied entries are kept for only one.
pub const SNAPSHOT_TIMEOUTS: u32 = 2;

pub(super) struct Store {
    pub(super) memory: MemoryStorage,
    log: Log,
    /// The calls that a real storage may answer from its disk.
    pub(super) reads: Cell<u64>,
    /// The first index of each page that is loaded, and of those that the core waits for.
    pages: VecDeque<Index>,
    wanted: RefCell<Vec<Index>>,
    /// The applied index at each of the last ticks.
    applied: VecDeque<Index>,
    /// The snapshot in progress, with its remaining ticks.
    snapshot: Option<(Snapshot, u32)>,
}

impl Store {
    pub(super) fn new(memory: MemoryStorage, log: Log, reads: u64) -> Store {
        let (pages, wanted, applied, snapshot) = Default::default();
        Store { memory, log, reads: Cell::new(reads), pages, wanted, applied, snapshot }
    }

    /// Returns the storage after a restart.
    pub(super) fn reopened(&self) -> Store {
        Store::new(self.memory.clone(), self.log, self.reads.get())
    }

    pub(super) fn is_fetching(&self) -> bool {
        !self.wanted.borrow().is_empty()
    }

    pub(super) fn finish_fetches(&mut self) {
        self.pages.extend(self.wanted.take());
        self.pages.drain(..self.pages.len().saturating_sub(PAGES));
    }
}

/// Begins a snapshot of the applied entries, unless one is in progress.
pub(super) fn begin_snapshot(node: &mut RawNode<Store>) {
    let (index, members) = (node.applied_index(), node.inspect().conf_state());
    if let Some(term) = node.inspect().term_at(index) {
        let snapshot = Snapshot::new(LogPosition::new(term, index), members, Bytes::new());
        let ticks = SNAPSHOT_TIMEOUTS * node.inspect().config().election_ticks;
        node.storage_mut().snapshot.get_or_insert((snapshot, ticks));
    }
}

/// Continues the snapshot, and compacts the log as the guide advises for a durable state machine.
pub(super) fn tick(node: &mut RawNode<Store>) {
    let (applied, margin_ticks) = (node.applied_index(), node.inspect().config().election_ticks);
    let store = node.storage_mut();
    if store.log != Log::Compacted {
        return;
    }
    if let Some((snapshot, ticks)) = store.snapshot.take() {
        if ticks > 0 {
            store.snapshot = Some((snapshot, ticks - 1));
        } else if snapshot.metadata.index.next() >= Storage::first_index(&store.memory).unwrap() {
            store.memory.set_snapshot(snapshot);
        }
    }
    store.applied.push_back(applied);
    if store.applied.len() > margin_ticks as usize
        && let Some(synced) = store.applied.pop_front()
        && let Some(index) = node.inspect().compaction_index(synced, u64::MAX)
    {
        node.storage_mut().memory.compact(index).unwrap();
    }
}

impl Storage for Store {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        self.memory.initial_state()
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        Storage::first_index(&self.memory)
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        Storage::last_index(&self.memory)
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.reads.set(self.reads.get() + 1);
        self.memory.term(index)
    }

    fn entries(&self, mut range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        if let Log::Cold { page_entries } = self.log {
            let mut pages = self.pages.iter().map(|first| *first..first.plus(page_entries));
            let Some(page) = pages.rfind(|page| page.contains(&range.start)) else {
                let mut wanted = self.wanted.borrow_mut();
                if !wanted.contains(&range.start) {
                    wanted.push(range.start);
                }
                return Err(StorageError::Fetching);
            };
            range.end = range.end.min(page.end);
        }
        self.reads.set(self.reads.get() + 1);
        self.memory.entries(range, max_bytes)
    }

    fn snapshot(&self, at_least: Index, to: NodeId) -> Result<Snapshot, StorageError> {
        self.memory.snapshot(at_least, to)
    }
}
