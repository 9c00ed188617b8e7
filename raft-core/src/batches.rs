//! A part of the log in memory, as consecutive batches of entries. The code that sends, writes and applies
//! entries shares these batches.

#[cfg(test)]
pub(crate) mod tests;

use alloc::collections::VecDeque;
use core::ops::Range;

use raft_proto::{Entries, Entry, Index, LogPosition, Term};

use crate::entry_batches::EntryBatches;

/// The number of entries from which a batch is shared as it is, instead of copied together with the entries
/// that follow it.
const WORTH_SHARING: usize = 64;

/// The capacity above which an empty buffer is freed.
pub(crate) const KEEP_CAPACITY: usize = 64;

/// Consecutive batches of entries, without gaps. No batch is empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Batches {
    /// The position of the entry before the first one.
    before: LogPosition,
    list: VecDeque<Batch>,
    /// The encoded length of all entries.
    bytes: u64,
}

/// Entries, with the positions of the first and the last, and their encoded length.
#[derive(Clone, Debug)]
struct Batch {
    first: Index,
    last: LogPosition,
    bytes: u64,
    entries: Entries,
}

impl Batch {
    /// Returns whether the batch consists of exactly this range, and has at most `max_bytes`.
    #[inline]
    fn is_exactly(&self, range: &Range<Index>, max_bytes: u64) -> bool {
        self.first == range.start && self.last.index.next() == range.end && self.bytes <= max_bytes
    }

    /// Returns the positions of those of its entries that are in a range.
    fn positions(&self, range: &Range<Index>) -> Range<usize> {
        distance(self.first, range.start)..distance(self.first, range.end.min(self.last.index.next()))
    }
}

/// Returns the number of entries between two indexes.
pub(crate) fn distance(from: Index, to: Index) -> usize {
    usize::try_from(to.since(from)).unwrap_or(usize::MAX)
}

impl Batches {
    /// Creates an empty list for the entries after this position.
    pub(crate) fn after(before: LogPosition) -> Batches {
        Batches { before, ..Batches::default() }
    }

    /// Returns the position of the entry before the first one.
    pub(crate) fn before(&self) -> LogPosition {
        self.before
    }

    /// Returns the encoded length of all entries.
    #[inline]
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the position of the last entry, or that before the first if there are none.
    #[inline]
    pub(crate) fn last(&self) -> LogPosition {
        self.list.back().map_or(self.before, |batch| batch.last)
    }

    /// Returns the number of batches that fit into the allocated memory.
    #[cfg(test)]
    pub(crate) fn capacity(&self) -> usize {
        self.list.capacity()
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.list.shrink_to_fit();
    }

    /// Returns the place of the batch that contains the entry at `index`.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn place(&self, index: Index) -> Option<usize> {
        let back = self.list.back()?;
        if index > back.last.index {
            return None;
        }
        // Checks the last batch and then the first: entries to send are usually in the last, and entries to
        // apply in the first.
        if index >= back.first {
            return self.list.len().checked_sub(1);
        }
        if self.list.front().is_some_and(|front| index <= front.last.index) {
            return Some(0);
        }
        self.list.partition_point(|batch| batch.first <= index).checked_sub(1)
    }

    /// Returns the term at `index`, if it is in this list or right before it.
    #[inline]
    pub(crate) fn term(&self, index: Index) -> Option<Term> {
        let last = self.last();
        if index == last.index { Some(last.term) } else { self.search_term(index) }
    }

    #[inline(never)]
    fn search_term(&self, index: Index) -> Option<Term> {
        if index <= self.before.index {
            return Some(self.before.term).filter(|_| index == self.before.index);
        }
        let batch = self.list.get(self.place(index)?)?;
        if index == batch.last.index {
            return Some(batch.last.term);
        }
        batch.entries.get(distance(batch.first, index)).map(|entry| entry.term)
    }

    /// Returns the entries from `first` on. `first` must be after [`before`](Batches::before).
    pub(crate) fn from(&self, first: Index) -> impl Iterator<Item = &Entry> {
        let at = self.place(first).unwrap_or(self.list.len());
        let skip = self.list.get(at).map_or(0, |batch| distance(batch.first, first));
        self.list.range(at..).flat_map(|batch| &batch.entries).skip(skip)
    }

    /// Returns whether a range that starts after [`before`](Batches::before) has a membership change.
    pub(crate) fn has_conf_change(&self, range: Range<Index>) -> bool {
        let at = self.place(range.start).unwrap_or(self.list.len());
        let batches = self.list.range(at..).take_while(|batch| batch.first < range.end);
        let batches = batches.filter(|batch| batch.entries.has_conf_change());
        let mut entries = batches.filter_map(|batch| batch.entries.get(batch.positions(&range))).flatten();
        entries.any(|entry| entry.payload.is_conf_change())
    }

    /// Returns the entries of a range that starts after [`before`](Batches::before): as many as fit into
    /// `max_bytes`, but at least one. Doesn't copy them if they are in one batch.
    ///
    /// A long result may end at the end of a batch, so that the next one starts with a whole batch.
    #[inline]
    pub(crate) fn page(&self, range: Range<Index>, max_bytes: u64) -> Entries {
        let Some(at) = self.place(range.start) else { return Entries::default() };
        let Some(batch) = self.list.get(at) else { return Entries::default() };
        if batch.is_exactly(&range, max_bytes) {
            return batch.entries.clone();
        }
        self.part(at, range, max_bytes)
    }

    #[inline(never)]
    fn part(&self, at: usize, range: Range<Index>, max_bytes: u64) -> Entries {
        let mut ends = self.list.range(at..).map(|batch| batch.last.index.next());
        let end = ends.find(|end| *end >= range.end || distance(range.start, *end) >= WORTH_SHARING);
        let range = range.start..end.unwrap_or(range.end).min(range.end);
        let Some(batch) = self.list.get(at) else { return Entries::default() };
        let page = batch.entries.fitting_in(batch.positions(&range), max_bytes);
        extended(page, range, max_bytes, |next| self.from(next))
    }

    /// Returns the last batch if it begins at `first`.
    #[inline]
    pub(crate) fn last_from(&self, first: Index) -> Option<&Entries> {
        self.list.back().filter(|batch| batch.first == first).map(|batch| &batch.entries)
    }

    /// Returns the entries from `first` on, without copying them.
    pub(crate) fn shared_from(&self, first: Index) -> EntryBatches {
        let part = |batch: &Batch| {
            if first <= batch.first {
                batch.entries.clone()
            } else {
                batch.entries.slice(distance(batch.first, first)..)
            }
        };
        match self.last_from(first) {
            Some(entries) => entries.clone().into(),
            None => self.list.range(self.place(first).unwrap_or(self.list.len())..).map(part).collect(),
        }
    }

    /// Appends a batch, which must follow the last entry.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn push(&mut self, entries: Entries) {
        if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
            let bytes = entries.encoded_len();
            self.bytes = self.bytes.saturating_add(bytes);
            if self.list.capacity() == 0 {
                // One batch is enough for an idle log.
                self.list = VecDeque::with_capacity(1);
            }
            self.list.push_back(Batch { first: first.index, last: last.position(), bytes, entries });
        }
    }

    /// Removes the entries after `last`.
    #[inline]
    pub(crate) fn cut_after(&mut self, last: Index) {
        if self.last().index > last {
            self.truncate(last);
        }
    }

    #[cold]
    fn truncate(&mut self, last: Index) {
        while let Some(batch) = self.list.back().filter(|batch| batch.last.index > last) {
            self.bytes = self.bytes.saturating_sub(batch.bytes);
            let stays = batch.entries.slice(..distance(batch.first, last.next()));
            self.list.pop_back();
            self.push(stays);
        }
    }

    /// Removes batches from the front while `is_unneeded` returns true. It gets the last index of the batch,
    /// and the encoded length of all entries.
    #[inline]
    pub(crate) fn drop_while(&mut self, is_unneeded: impl Fn(Index, u64) -> bool) {
        while let Some(batch) = self.list.front().filter(|batch| is_unneeded(batch.last.index, self.bytes)) {
            self.bytes = self.bytes.saturating_sub(batch.bytes);
            self.before = batch.last;
            self.list.pop_front();
        }
        if self.list.capacity() > KEEP_CAPACITY {
            self.free_if_empty();
        }
    }

    /// Returns whether the first batch consists of exactly this range, and has at most `max_bytes`.
    #[inline]
    pub(crate) fn begins_with(&self, range: &Range<Index>, max_bytes: u64) -> bool {
        self.list.front().is_some_and(|batch| batch.is_exactly(range, max_bytes))
    }

    /// Removes the first batch and returns it.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn take_first(&mut self) -> Entries {
        let Some(Batch { last, bytes, entries, .. }) = self.list.pop_front() else {
            return Entries::default();
        };
        self.bytes = self.bytes.saturating_sub(bytes);
        self.before = last;
        if self.list.capacity() > KEEP_CAPACITY {
            self.free_if_empty();
        }
        entries
    }

    /// Frees a large buffer once it is empty.
    #[cold]
    fn free_if_empty(&mut self) {
        if self.list.is_empty() {
            self.list = VecDeque::new();
        }
    }

    /// Removes the entries up to this position. If a batch is removed only in part, it keeps all its memory
    /// until more than half of it is removed. Then the remaining entries are copied.
    pub(crate) fn drop_up_to(&mut self, position: LogPosition) {
        self.drop_while(|last, _| last <= position.index);
        self.before = position;
        if let Some(batch) = self.list.front_mut() {
            let dropped = distance(batch.first, position.index.next());
            if dropped > batch.entries.len() / 2 {
                self.bytes = self.bytes.saturating_sub(batch.bytes);
                batch.first = position.index.next();
                batch.entries = batch.entries.iter().skip(dropped).cloned().collect();
                batch.bytes = batch.entries.encoded_len();
                self.bytes = self.bytes.saturating_add(batch.bytes);
            }
        }
    }
}

/// Appends copies of the following entries to `page`, up to the end of `range` and as many as fit into
/// `max_bytes`. The result has at least one entry. A page with many entries is returned unchanged.
pub(crate) fn extended<'a, I: Iterator<Item = &'a Entry>>(
    page: Entries,
    range: Range<Index>,
    max_bytes: u64,
    from: impl Fn(Index) -> I,
) -> Entries {
    let next = page.last().map_or(range.start, |entry| entry.index.next());
    if next >= range.end || page.len() >= WORTH_SHARING {
        return page;
    }
    let mut bytes = page.encoded_len();
    let fits = |entry: &&Entry| {
        let is_first = bytes == 0;
        bytes = bytes.saturating_add(entry.encoded_len());
        entry.index < range.end && (is_first || bytes <= max_bytes)
    };
    let count = from(next).take_while(fits).count();
    if count == 0 {
        return page;
    }
    page.iter().cloned().chain(from(next).take(count).cloned()).collect()
}
