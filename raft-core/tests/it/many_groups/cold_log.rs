//! A storage that reads in the background.

use std::cell::Cell;
use std::ops::Range;

use raft_core::{Entries, Index, InitialState, MemoryStorage, NodeId, Snapshot, Storage, StorageError, Term};

use super::page_cache::{Fetch, PageCache};

/// A log whose entries only a fetch can read.
pub struct ColdLog {
    pub disk: MemoryStorage,
    pub cache: PageCache,
    pub calls: Cell<u64>,
}

impl ColdLog {
    pub fn new(disk: MemoryStorage) -> ColdLog {
        ColdLog { disk, cache: PageCache::default(), calls: Cell::new(0) }
    }

    /// Ends a fetch.
    pub fn load(&mut self, fetch: &Fetch) {
        let page = self.disk.entries(fetch.range.clone(), fetch.max_bytes).unwrap_or_default();
        self.cache.on_loaded(fetch, page);
    }

    fn counted(&self) -> &impl Storage {
        self.calls.set(self.calls.get() + 1);
        &self.disk
    }
}

impl Storage for ColdLog {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        self.counted().initial_state()
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        self.counted().first_index()
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        self.counted().last_index()
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.counted().term(index)
    }

    fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        self.counted().term(range.start)?;
        self.cache.entries(range, max_bytes)
    }

    fn snapshot(&self, at_least: Index, to: NodeId) -> Result<Snapshot, StorageError> {
        self.counted().snapshot(at_least, to)
    }
}
