//! A recipe of `guide/storage.md`.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use raft_core::{Entries, Index, StorageError};

/// Enough for applying, for an election, and for each follower.
const MAX_PAGES: usize = 8;

/// A read for your background thread.
#[derive(Clone)]
pub struct Fetch {
    pub range: Range<Index>,
    pub max_bytes: u64,
    generation: u64,
}

/// The entries of one group that are in memory.
#[derive(Clone, Default)]
pub struct PageCache {
    pages: VecDeque<Entries>,
    /// The first indexes of the reads under way, and the reads that the thread hasn't got yet.
    loading: RefCell<BTreeSet<Index>>,
    queued: RefCell<Vec<Fetch>>,
    /// The number of times that the cache was cleared.
    generation: u64,
}

impl PageCache {
    /// Call this from `Storage::entries`, for a range that is within the log.
    pub fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        for page in &self.pages {
            let first = page.partition_point(|entry| entry.index < range.start);
            let end = page.partition_point(|entry| entry.index < range.end);
            if page.get(first).is_some_and(|entry| entry.index == range.start) {
                return Ok(page.slice(first..end).fitting(0, max_bytes));
            }
        }
        if self.loading.borrow_mut().insert(range.start) {
            self.queued.borrow_mut().push(Fetch { range, max_bytes, generation: self.generation });
        }
        Err(StorageError::Fetching)
    }

    /// Returns the reads to start. Call this whenever you have taken the node's `Ready`s.
    pub fn take_fetches(&mut self) -> Vec<Fetch> {
        self.queued.take()
    }

    /// Takes the result of a read. Call `on_entries_fetched` next, and take the node's `Ready`s.
    pub fn on_loaded(&mut self, fetch: &Fetch, page: Entries) {
        if fetch.generation == self.generation {
            self.loading.get_mut().remove(&fetch.range.start);
            self.pages.push_front(page);
            self.pages.truncate(MAX_PAGES);
        }
    }

    /// Forgets the pages and the reads under way. Call this when a `Ready` has a snapshot or its first entry
    /// isn't after the last stored one, and when the group has become idle.
    pub fn clear(&mut self) {
        *self = PageCache { generation: self.generation + 1, ..PageCache::default() };
    }
}
