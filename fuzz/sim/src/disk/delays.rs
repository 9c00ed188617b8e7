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
    loaded: VecDeque<Index>,
    wanted: Vec<Index>,
}

impl Cache {
    /// Returns the cache of a starting node, which must have loaded entry 1.
    pub(super) fn at_start() -> Cache {
        Cache { loaded: [Index::new(1)].into(), wanted: Vec::new() }
    }

    /// Returns the part of the range that is loaded, or begins to fetch it.
    pub(super) fn loaded(&mut self, range: Range<Index>) -> Result<Range<Index>, StorageError> {
        let mut pages = self.loaded.iter().map(|first| *first..first.plus(PAGE_ENTRIES));
        if let Some(page) = pages.rfind(|page| page.contains(&range.start)) {
            return Ok(range.start..range.end.min(page.end));
        }
        if !self.wanted.contains(&range.start) {
            self.wanted.push(range.start);
        }
        Err(StorageError::Fetching)
    }

    pub(super) fn finish_fetches(&mut self) {
        self.loaded.extend(self.wanted.drain(..));
        self.loaded.drain(..self.loaded.len().saturating_sub(PAGES));
    }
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
