//! A storage that reads in the background.

use std::cell::Cell;
use std::ops::Range;

use raft_core::{
    Entries, Index, InitialState, MemoryStorage, NodeId, Ready, Snapshot, Storage, StorageError, Term,
};

use super::page_cache::{Fetch, PageCache};
use crate::cluster::Log;

/// A log whose entries only a fetch can read.
#[derive(Clone)]
pub struct ColdLog {
    pub disk: MemoryStorage,
    pub cache: PageCache,
    pub calls: Cell<u64>,
}

impl ColdLog {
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

impl Log for ColdLog {
    fn open(disk: MemoryStorage) -> ColdLog {
        let mut log = ColdLog { disk, cache: PageCache::default(), calls: Cell::new(0) };
        // A node without members reads entry 1 while it starts.
        if log.disk.initial_state().unwrap().conf_state.voters.is_empty() {
            _ = log.entries(Index::new(1)..Index::new(2), u64::MAX);
            log.cache.take_fetches().iter().for_each(|fetch| log.load(fetch));
        }
        log
    }

    fn disk(&mut self) -> &mut MemoryStorage {
        &mut self.disk
    }

    fn store(&mut self, ready: &Ready) {
        let last = Storage::last_index(&self.disk).unwrap();
        if ready.snapshot.is_some() || ready.entries.first().is_some_and(|first| first.index <= last) {
            self.cache.clear();
        }
        self.disk.persist(ready).unwrap();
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
