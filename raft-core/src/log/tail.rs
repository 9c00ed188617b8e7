//! The end of the log in memory: a received snapshot, if there is one, then entries that aren't durable yet.
//! Durable entries are kept too until they are handed out to apply.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::ops::Range;

use raft_proto::{Entries, Entry, Index, LogPosition, Snapshot, Term};

use crate::batches::{Batches, KEEP_CAPACITY, distance, extended};
use crate::entry_batches::EntryBatches;

/// The end of the log, which the storage may not hold yet. Earlier entries are kept until they are handed out
/// to apply, so that they needn't be read back.
///
/// ```text
///        stored │ kept, durable │ handed out, not yet durable │ not yet handed out
///   ────────────┼───────────────┼─────────────────────────────┼────────────────────
///       start() ┘          base ┘                      handed ┘              last()
///               │ batches ····································│ open ···············
/// ```
#[derive(Clone, Debug, Default)]
pub(crate) struct LogTail {
    /// The last durable position, or the position of `snapshot`.
    base: LogPosition,
    last: LogPosition,
    snapshot: Option<Box<PendingSnapshot>>,
    /// The entries in memory after `start()`, except those in `open`.
    batches: Batches,
    /// `None` until this node leads and appends something.
    open: Option<Box<Open>>,
    /// The last index that was handed out to write.
    handed: Index,
}

/// The number of open entries beyond which each further proposal is counted at once. Smaller batches are
/// usually sealed before a status asks for their size.
const MAX_UNCOUNTED: usize = 64;

/// The buffers of a leader.
#[derive(Clone, Debug, Default)]
struct Open {
    /// Entries that were appended since the last time that any were sent or handed out. They will become one
    /// batch.
    entries: Vec<Entry>,
    /// An empty buffer for the next proposals.
    spare: Vec<Entry>,
    /// The number and the encoded length of the first `entries`, which a status needn't count again.
    counted: (usize, u64),
}

impl Open {
    /// Returns the encoded length of the entries.
    fn bytes(&self) -> u64 {
        let (count, bytes) = self.counted;
        self.entries.iter().skip(count).fold(bytes, |bytes, entry| bytes.saturating_add(entry.encoded_len()))
    }

    #[inline(never)]
    fn count(&mut self) {
        self.counted = (self.entries.len(), self.bytes());
    }

    #[inline(never)]
    fn seal(&mut self, batches: &mut Batches) {
        batches.push(self.entries.drain(..).collect());
        self.counted = (0, 0);
        if self.entries.capacity() > KEEP_CAPACITY {
            self.entries = Vec::new();
        }
    }
}

/// Covers only entries that aren't durable, regardless of their division into batches. The others are in the
/// storage too.
impl Hash for LogTail {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let LogTail { base, last, snapshot, batches: _, open: _, handed } = self;
        (base, last, snapshot, handed).hash(state);
        self.from(base.index.next()).for_each(|entry| entry.hash(state));
    }
}

#[derive(Clone, Debug, Hash)]
struct PendingSnapshot {
    snapshot: Snapshot,
    handed: bool,
    keeps_entries: bool,
}

impl LogTail {
    /// Creates the end of a durable log whose last position is `last`.
    pub(crate) fn new(last: LogPosition) -> LogTail {
        let batches = Batches::after(last);
        LogTail { batches, base: last, last, handed: last.index, ..LogTail::default() }
    }

    /// Returns the last position before the entries in memory.
    pub(crate) fn start(&self) -> LogPosition {
        self.batches.before()
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.batches.shrink_to_fit();
        self.open.take_if(|open| open.entries.is_empty());
    }

    /// Returns the encoded length of all entries in memory.
    pub(crate) fn bytes(&self) -> u64 {
        self.batches.bytes().saturating_add(self.open.as_ref().map_or(0, |open| open.bytes()))
    }

    /// Returns the last position before the unstable entries.
    pub(crate) fn base(&self) -> LogPosition {
        self.base
    }

    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn last(&self) -> LogPosition {
        self.last
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.last.index == self.base.index
    }

    pub(crate) fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_ref().map(|pending| &pending.snapshot)
    }

    /// Returns the term at `index`, unless it is before `start()` or after the last entry.
    #[inline]
    pub(crate) fn term(&self, index: Index) -> Option<Term> {
        if index == self.last.index {
            Some(self.last.term)
        } else if index == self.base.index {
            Some(self.base.term)
        } else if index > self.last.index {
            None
        } else {
            self.term_before(index)
        }
    }

    fn term_before(&self, index: Index) -> Option<Term> {
        let sealed = self.batches.last().index;
        if index <= sealed {
            return self.batches.term(index);
        }
        self.open().get(distance(sealed, index.prev())).map(|entry| entry.term)
    }

    /// Returns the entries from `first` on, which must be after `start()`.
    pub(crate) fn from(&self, first: Index) -> impl Iterator<Item = &Entry> {
        let skip = distance(self.batches.last().index.next(), first);
        self.batches.from(first).chain(self.open().iter().skip(skip))
    }

    /// Returns whether a range of committed entries has a membership change, or isn't all in memory.
    pub(crate) fn may_have_conf_change(&self, range: Range<Index>) -> bool {
        !range.is_empty() && (range.start <= self.start().index || self.batches.has_conf_change(range))
    }

    /// Returns entries of a range that begins after `start()`, up to `max_bytes` but at least one. They
    /// aren't copied if they are all in one batch. If the first batch has many of them, the result may end
    /// there.
    pub(crate) fn page(&self, range: Range<Index>, max_bytes: u64) -> Entries {
        let page = self.batches.page(range.clone(), max_bytes);
        extended(page, range, max_bytes, |next| self.from(next))
    }

    /// Returns the entries from `first` on, if they are exactly one batch and none of them is durable.
    #[inline]
    pub(crate) fn new_batch(&mut self, first: Index) -> Option<&Entries> {
        self.seal();
        self.batches.last_from(first).filter(|_| first > self.base.index)
    }

    /// Returns the entries that aren't in a batch yet.
    fn open(&self) -> &[Entry] {
        self.open.as_ref().map_or(&[], |open| &open.entries)
    }

    /// Returns an empty buffer for entries to append.
    #[inline]
    pub(crate) fn take_buffer(&mut self) -> Vec<Entry> {
        self.open.as_mut().map_or_else(Vec::new, |open| core::mem::take(&mut open.spare))
    }

    /// Takes back a buffer for later use.
    #[inline]
    pub(crate) fn keep_buffer(&mut self, mut buffer: Vec<Entry>) {
        buffer.clear();
        if let Some(open) = &mut self.open
            && buffer.capacity() <= KEEP_CAPACITY
        {
            open.spare = buffer;
        }
    }

    /// Appends entries that follow the last one, and drains their buffer.
    pub(crate) fn append(&mut self, entries: &mut Vec<Entry>) {
        self.last = entries.last().map_or(self.last, Entry::position);
        let open = self.open.get_or_insert_default();
        if open.entries.is_empty() {
            core::mem::swap(&mut open.entries, entries);
        } else {
            open.entries.append(entries);
            if open.entries.len() > MAX_UNCOUNTED {
                open.count();
            }
        }
    }

    /// Turns the entries in the open buffer into a batch.
    #[inline]
    pub(crate) fn seal(&mut self) {
        if let Some(open) = &mut self.open
            && !open.entries.is_empty()
        {
            open.seal(&mut self.batches);
        }
    }

    /// Appends `entries` after `prev`. They replace whatever is there.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn replace_after(&mut self, prev: LogPosition, entries: Entries) {
        self.seal();
        if prev.index < self.last.index {
            if prev.index < self.start().index {
                self.batches = Batches::after(prev);
            }
            if prev.index < self.base.index {
                self.base = prev;
            }
            self.batches.cut_after(prev.index);
            self.handed = self.handed.min(prev.index);
        }
        self.batches.push(entries);
        self.last = self.batches.last();
    }

    /// Replaces the log with a snapshot.
    pub(crate) fn restore(&mut self, snapshot: Snapshot) {
        *self = LogTail::new(snapshot.position());
        self.snapshot = Some(Box::new(PendingSnapshot { snapshot, handed: false, keeps_entries: false }));
    }

    /// Appends the entries that followed the pending snapshot in the log that it replaces.
    pub(crate) fn keep(&mut self, entries: Entries) {
        if let Some(pending) = &mut self.snapshot {
            pending.keeps_entries = !entries.is_empty();
        }
        self.replace_after(self.base, entries);
    }

    /// Returns whether entries were [kept](LogTail::keep) after the pending snapshot.
    pub(crate) fn keeps_entries(&self) -> bool {
        self.snapshot.as_ref().is_some_and(|pending| pending.keeps_entries)
    }

    /// Returns whether there is anything to write that wasn't handed out yet.
    pub(crate) fn has_work(&self) -> bool {
        self.last.index > self.handed || self.snapshot.as_ref().is_some_and(|pending| !pending.handed)
    }

    /// Hands out the snapshot and the entries to write.
    pub(crate) fn hand_out(&mut self, into: &mut EntryBatches) -> Option<&Snapshot> {
        if self.last.index > self.handed {
            self.seal();
            *into = self.batches.shared_from(self.handed.next());
            self.handed = self.last.index;
        }
        let pending = self.snapshot.as_mut().filter(|pending| !pending.handed)?;
        pending.handed = true;
        Some(&pending.snapshot)
    }

    /// Notes that the entries up to `index`, which were handed out, are durable.
    pub(crate) fn stable_to(&mut self, index: Index) {
        let index = index.min(self.last.index);
        if index > self.base.index
            && let Some(term) = self.term(index)
        {
            self.base = LogPosition::new(term, index);
        }
    }

    /// Drops batches that are durable: those up to `applying`, which were handed out to apply, and more of
    /// them while more than `max_bytes` are kept.
    #[inline]
    pub(crate) fn forget(&mut self, applying: Index, max_bytes: u64) {
        if applying <= self.batches.before().index && self.batches.bytes() <= max_bytes {
            return;
        }
        let durable = self.base.index;
        self.batches.drop_while(|last, bytes| last <= durable && (last <= applying || bytes > max_bytes));
    }

    /// Returns whether this range is exactly the first batch, is durable, and has at most `max_bytes`.
    #[inline]
    pub(crate) fn begins_with(&self, range: &Range<Index>, max_bytes: u64) -> bool {
        range.end <= self.base.index.next() && self.batches.begins_with(range, max_bytes)
    }

    /// Removes the first batch and returns it.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn take_first(&mut self) -> Entries {
        self.batches.take_first()
    }

    /// Returns how many batches and how many open entries fit into the reserved memory.
    #[cfg(test)]
    pub(super) fn capacity(&self) -> (usize, usize) {
        (self.batches.capacity(), self.open.as_ref().map_or(0, |open| open.entries.capacity()))
    }

    /// Notes that the snapshot is durable. Returns the index up to which it covers the log.
    pub(crate) fn stable_snapshot(&mut self) -> Option<Index> {
        self.snapshot.take().map(|pending| pending.snapshot.metadata.index)
    }
}
