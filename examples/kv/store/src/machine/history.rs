//! The changes since the compacted revision, each with the key's state before it.
//!
//! The state of a key at an earlier revision is the one before its first change after that revision. So each
//! value is stored once, here or in the [store](super::store), and old changes can be dropped at any time.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::store::{Record, size};

/// The number of changes that snapshots share as a whole.
const CHUNK: u64 = 256;
/// The number of compacted changes that each command frees, so that no command has to wait long.
const FREED_AT_ONCE: u64 = 1024;

/// A change of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) revision: i64,
    pub(super) key: Bytes,
    /// The key's state before. `None` means that it was absent.
    pub(super) before: Option<Record>,
    /// The size of all changes before this one, in bytes.
    offset: u64,
}

/// The changes, numbered in their order. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    /// Each has [`CHUNK`] changes, except for the last one. Changes before `freed` are empty.
    chunks: VecDeque<Arc<Vec<Change>>>,
    freed: u64,
    /// The first change that isn't compacted.
    start: u64,
    end: u64,
    /// The size of all changes that there ever were, in bytes.
    size: u64,
}

impl Log {
    /// Returns the chunk that has this change, and the position in it.
    fn place(&self, number: u64) -> (usize, usize) {
        (position(number / CHUNK - self.freed / CHUNK), position(number % CHUNK))
    }

    fn get(&self, number: u64) -> Option<&Change> {
        let (chunk, at) = self.place(number);
        self.chunks.get(chunk)?.get(at)
    }

    /// Returns the changes from this number on.
    fn from(&self, number: u64) -> impl Iterator<Item = &Change> {
        let (chunk, at) = self.place(number);
        self.chunks.range(chunk.min(self.chunks.len())..).flat_map(|chunk| chunk.iter()).skip(at)
    }

    /// Returns the changes that aren't compacted.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Change> {
        self.from(self.start)
    }

    /// Returns the number of the first change after a revision.
    fn after(&self, revision: i64) -> u64 {
        let (mut low, mut high) = (self.start, self.end);
        while low < high {
            let middle = low + (high - low) / 2;
            if self.get(middle).is_some_and(|change| change.revision <= revision) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    fn push(&mut self, mut change: Change) {
        change.offset = self.size;
        self.size += size(change.key.len(), change.before.as_ref());
        match self.chunks.back_mut() {
            Some(last) if !self.end.is_multiple_of(CHUNK) => Arc::make_mut(last).push(change),
            _ => self.chunks.push_back(Arc::new(vec![change])),
        }
        self.end += 1;
    }

    /// Removes the last change, unless it is compacted.
    fn pop(&mut self) -> Option<Change> {
        if self.end == self.start {
            return None;
        }
        let change = Arc::make_mut(self.chunks.back_mut()?).pop()?;
        self.end -= 1;
        self.size = change.offset;
        if self.end.is_multiple_of(CHUNK) {
            self.chunks.pop_back();
        }
        Some(change)
    }

    /// Frees the next compacted change.
    fn free(&mut self) -> Option<Change> {
        if self.freed == self.start {
            return None;
        }
        let (first, at) = (self.chunks.front_mut()?, position(self.freed % CHUNK));
        let change = Arc::make_mut(first).get_mut(at).map(std::mem::take);
        self.freed += 1;
        if self.freed.is_multiple_of(CHUNK) {
            self.chunks.pop_front();
        }
        change
    }
}

/// The changes, with an index of their keys.
#[derive(Debug, Default)]
pub(super) struct History {
    log: Log,
    by_key: BTreeSet<(Bytes, u64)>,
}

impl History {
    pub(super) fn log(&self) -> &Log {
        &self.log
    }

    /// Adds a change.
    pub(super) fn push(&mut self, revision: i64, key: Bytes, before: Option<Record>) {
        self.by_key.insert((key.clone(), self.log.end));
        self.log.push(Change { revision, key, before, offset: 0 });
    }

    /// Removes the last change if it was made after this revision.
    pub(super) fn pop_after(&mut self, revision: i64) -> Option<Change> {
        self.log.chunks.back()?.last().filter(|last| last.revision > revision)?;
        let change = self.log.pop()?;
        self.by_key.remove(&(change.key.clone(), self.log.end));
        Some(change)
    }

    /// Returns the size of the changes that aren't compacted, in bytes.
    pub(super) fn size(&self) -> u64 {
        self.log.size - self.log.get(self.log.start).map_or(self.log.size, |first| first.offset)
    }

    /// Returns the changes after a revision, with their numbers.
    pub(super) fn after(&self, revision: i64) -> impl Iterator<Item = (u64, &Change)> {
        let first = self.log.after(revision);
        (first..).zip(self.log.from(first))
    }

    /// Returns the first change of a key from this number on.
    pub(super) fn next_of(&self, key: &Bytes, number: u64) -> Option<&Change> {
        let (found, number) = self.by_key.range((key.clone(), number)..).next()?;
        if found == key { self.log.get(*number) } else { None }
    }

    /// Returns the first change of a key after a revision.
    pub(super) fn first_after(&self, key: &Bytes, revision: i64) -> Option<&Change> {
        self.next_of(key, self.log.after(revision))
    }

    /// Compacts the changes before a revision.
    pub(super) fn compact(&mut self, revision: i64) {
        self.log.start = self.log.after(revision - 1);
    }

    /// Returns the revision of the first change that isn't compacted.
    pub(super) fn first(&self) -> Option<i64> {
        self.log.get(self.log.start).map(|first| first.revision)
    }

    /// Frees some compacted changes. Returns whether there may be more.
    pub(super) fn settle(&mut self) -> bool {
        for _ in 0..FREED_AT_ONCE {
            let number = self.log.freed;
            let Some(change) = self.log.free() else { return false };
            self.by_key.remove(&(change.key, number));
        }
        true
    }
}

/// Converts the position in a list.
fn position(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
