//! A part of the log, with one item for each index.

use std::collections::VecDeque;
use std::ops::Range;

use raft_proto::Index;

/// Items for consecutive indexes.
#[derive(Debug)]
pub(crate) struct IndexedDeque<T> {
    /// The index of the first item.
    first: Index,
    items: VecDeque<T>,
}

impl<T> Default for IndexedDeque<T> {
    fn default() -> IndexedDeque<T> {
        IndexedDeque { first: Index::ZERO, items: VecDeque::new() }
    }
}

impl<T> IndexedDeque<T> {
    /// Returns the index of the first item.
    pub(crate) fn first(&self) -> Option<Index> {
        (!self.items.is_empty()).then_some(self.first)
    }

    fn end(&self) -> Index {
        self.first.plus(self.items.len() as u64)
    }

    pub(crate) fn clear(&mut self) {
        self.items.clear();
    }

    /// Removes the items after this index, and returns them.
    pub(crate) fn truncate(&mut self, last: Index) -> impl Iterator<Item = T> + '_ {
        self.items.drain(self.place(last.next())..)
    }

    /// Removes the items up to this index, and returns them.
    pub(crate) fn compact(&mut self, to: Index) -> impl Iterator<Item = T> + '_ {
        let gone = self.place(to.next());
        self.first = self.first.plus(gone as u64);
        self.items.drain(..gone)
    }

    /// Sets the item at this index. The others stay only if there is no gap between them and the new one.
    pub(crate) fn set(&mut self, index: Index, item: T) {
        if index < self.first || index > self.end() {
            self.items.clear();
        }
        if self.items.is_empty() {
            self.first = index;
        }
        let place = self.place(index);
        match self.items.get_mut(place) {
            Some(old) => *old = item,
            None => self.items.push_back(item),
        }
    }

    /// Returns all items with their indexes.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Index, &T)> {
        (0..).zip(&self.items).map(|(place, item)| (self.first.plus(place), item))
    }

    /// Returns the items in this range, as far as there are any.
    pub(crate) fn range(&self, range: Range<Index>) -> impl Iterator<Item = &T> {
        let start = self.place(range.start);
        self.items.range(start..self.place(range.end).max(start))
    }

    /// Returns how many items come before this index.
    fn place(&self, index: Index) -> usize {
        usize::try_from(index.get().saturating_sub(self.first.get()))
            .unwrap_or(usize::MAX)
            .min(self.items.len())
    }
}
