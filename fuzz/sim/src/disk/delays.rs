//! A correct storage that is slow: it fetches every entry in the background, or takes long for a snapshot.

use std::collections::VecDeque;
use std::ops::Range;

use raft_core::{Index, Snapshot, StorageError};

/// The entries that one fetch loads, and the number of such pages that stay loaded.
const PAGE_ENTRIES: u64 = 8;
const PAGES: usize = 32;

/// The entries of a cold log that are in memory, and those that the core has asked for.
#[derive(Debug, Default)]
pub(super) struct Cache {
    loaded: VecDeque<Range<Index>>,
    wanted: Vec<Range<Index>>,
}

impl Cache {
    /// Returns the cache of a starting node, which must have loaded entry 1.
    pub(super) fn at_start() -> Cache {
        Cache { loaded: [page_at(Index::new(1))].into(), wanted: Vec::new() }
    }

    /// Returns the part of the range that is loaded, or begins to fetch it.
    pub(super) fn loaded(&mut self, range: Range<Index>) -> Result<Range<Index>, StorageError> {
        if let Some(page) = self.loaded.iter().rfind(|page| page.contains(&range.start)) {
            return Ok(range.start..range.end.min(page.end));
        }
        if self.wanted.iter().all(|wanted| wanted.start != range.start) {
            self.wanted.push(range);
        }
        Err(StorageError::Fetching)
    }

    /// Loads all entries that were asked for, instead of a page of them.
    pub(super) fn load_whole_ranges(&mut self) {
        self.loaded.extend(self.wanted.drain(..));
    }

    pub(super) fn finish_fetches(&mut self) {
        self.loaded.extend(self.wanted.drain(..).map(|range| page_at(range.start)));
        self.loaded.drain(..self.loaded.len().saturating_sub(PAGES));
    }
}

fn page_at(first: Index) -> Range<Index> {
    first..first.plus(PAGE_ENTRIES)
}

/// The snapshots of a durable state. They are taken only on demand, while the log is compacted further.
#[derive(Debug, Default)]
pub(crate) struct SlowSnapshots {
    /// The last snapshot that is complete.
    pub(crate) complete: Option<Snapshot>,
    pub(crate) in_progress: Option<InProgress>,
}

#[derive(Debug)]
pub(crate) struct InProgress {
    pub(crate) snapshot: Snapshot,
    pub(crate) ticks_left: u32,
    /// Whether a peer has waited for it at each compaction, so that it must not be outdated.
    pub(crate) is_awaited: bool,
}

impl SlowSnapshots {
    pub(super) fn get(&self, at_least: Index) -> Result<Snapshot, StorageError> {
        let snapshot = self.complete.as_ref().filter(|it| it.metadata.index >= at_least);
        snapshot.cloned().ok_or(StorageError::SnapshotTemporarilyUnavailable)
    }
}
