//! Shared batches of log entries.

#[cfg(test)]
mod tests;

use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::{Bound, Deref, Range, RangeBounds};

use crate::{Entry, Payload};
#[cfg(feature = "wire")]
use crate::{Index, Term};

/// A batch of log entries with shared ownership. Neither [`clone`](Clone::clone) nor
/// [`slice`](Entries::slice) copies entries. So the log, pending writes, the messages of a broadcast, and the
/// entries to apply can all share one batch.
///
/// Use it like a slice, and create it [`from`](From) a `Vec` or by collecting. A part of a batch keeps the
/// whole batch in memory.
#[derive(Clone, Default)]
pub struct Entries {
    /// `None` if there are no entries, so that an empty value needs no reference count.
    batch: Option<Arc<[Entry]>>,
    part: Part,
}

/// The total sizes of some entries, and whether there is a membership change among them. The sizes saturate,
/// because entries can share a payload, so memory doesn't bound their sum.
#[derive(Clone, Copy, Default)]
pub(crate) struct Sums {
    encoded: u64,
    payload: u64,
    has_conf_change: bool,
}

impl Sums {
    fn of(entries: &[Entry]) -> Sums {
        let mut sums = Sums::default();
        // Positions that differ only in the last seven bits of the index have the same encoded length. In
        // nearly every batch that applies to all entries.
        let of = |entry: &Entry| (entry.position(), entry.position_len());
        let (mut like, mut position_len) = entries.first().map(of).unwrap_or_default();
        for entry in entries {
            if entry.term != like.term || (entry.index.get() ^ like.index.get()) >= 0x80 {
                (like, position_len) = of(entry);
            }
            let (len, field_len) = entry.payload.lens();
            sums.add(position_len.wrapping_add(field_len), len);
            sums.has_conf_change |= entry.payload.is_conf_change();
        }
        sums
    }

    /// Adds an entry of any kind.
    #[cfg(feature = "wire")]
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn add_entry(&mut self, entry: &Entry) {
        let (len, field_len) = entry.payload.lens();
        self.add(entry.position_len().saturating_add(field_len), len);
        self.has_conf_change |= entry.payload.is_conf_change();
    }

    /// Adds an entry with these sizes that isn't a membership change.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn add(&mut self, encoded: u64, payload: u64) {
        self.encoded = self.encoded.saturating_add(encoded);
        self.payload = self.payload.saturating_add(payload);
    }
}

/// The part of a batch that an [`Entries`] covers, and its total sizes.
#[derive(Clone, Copy, Default)]
struct Part {
    /// The number of entries in the batch before and after this part. The highest bit of `before` is
    /// [`CONF_CHANGE`].
    before: u32,
    after: u32,
    /// The total sizes, or `u32::MAX` if they don't fit. They have 32 bits to keep messages small.
    encoded: u32,
    payload: u32,
}

/// Set if there is a membership change among the entries.
const CONF_CHANGE: u32 = 1 << 31;

impl Part {
    fn before(self) -> u32 {
        self.before & !CONF_CHANGE
    }
}

impl Entries {
    /// Allocates `count` entries and lets `fill` write them in place. `fill` returns their total sizes.
    ///
    /// Returns the error of `fill`.
    #[cfg(feature = "wire")]
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn filled<E>(
        count: usize,
        fill: impl FnOnce(&mut [Entry]) -> Result<Sums, E>,
    ) -> Result<Entries, E> {
        if count == 0 {
            return Ok(Entries::default());
        }
        let blank = |_| Entry { payload: Payload::TermStart, term: Term::ZERO, index: Index::ZERO };
        let mut entries: Arc<[Entry]> = (0..count).map(blank).collect();
        // The entries aren't shared yet, so `get_mut` succeeds.
        let sums = fill(Arc::get_mut(&mut entries).unwrap_or_default())?;
        Ok(Entries { batch: Some(entries), part: Part::default() }.with(sums))
    }

    /// Returns a batch of one entry, which is cheaper to move into its allocation than to write there.
    #[cfg(feature = "wire")]
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn lone(entry: Entry) -> Entries {
        let mut sums = Sums::default();
        sums.add_entry(&entry);
        Entries { batch: Some(Arc::new([entry])), part: Part::default() }.with(sums)
    }

    fn new(batch: Arc<[Entry]>, before: u32, after: u32) -> Entries {
        let uncounted = Entries { batch: Some(batch), part: Part { before, after, ..Part::default() } };
        let sums = Sums::of(&uncounted);
        uncounted.with(sums)
    }

    fn with(mut self, sums: Sums) -> Entries {
        self.part.encoded = u32::try_from(sums.encoded).unwrap_or(u32::MAX);
        self.part.payload = u32::try_from(sums.payload).unwrap_or(u32::MAX);
        if sums.has_conf_change {
            self.part.before |= CONF_CHANGE;
        }
        self
    }

    /// Returns whether there are no entries.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.batch.is_none()
    }

    /// Returns the sum of the entries' [`Entry::encoded_len`], in bytes. It is computed when the batch is
    /// created, unless it exceeds 32 bits.
    #[inline]
    pub fn encoded_len(&self) -> u64 {
        if self.part.encoded == u32::MAX {
            sum_of(self, Entry::encoded_len)
        } else {
            self.part.encoded.into()
        }
    }

    /// Returns the sum of the payloads' [`Payload::len`](crate::Payload::len), in bytes. It is computed when
    /// the batch is created, unless it exceeds 32 bits.
    #[inline]
    pub fn payload_len(&self) -> u64 {
        if self.part.payload == u32::MAX {
            sum_of(self, |entry| entry.payload.len())
        } else {
            self.part.payload.into()
        }
    }

    /// Returns whether there is a membership change among the entries, without reading them.
    #[inline]
    pub fn has_conf_change(&self) -> bool {
        self.part.before & CONF_CHANGE != 0
    }

    /// Returns a part of the entries. A range that goes past the end is shortened.
    #[must_use]
    pub fn slice(&self, range: impl RangeBounds<usize>) -> Entries {
        let start = match range.start_bound() {
            Bound::Included(at) => *at,
            Bound::Excluded(at) => at.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(at) => at.saturating_add(1),
            Bound::Excluded(at) => *at,
            Bound::Unbounded => usize::MAX,
        };
        let end = end.min(self.len());
        if start == 0 && end == self.len() {
            return self.clone();
        }
        let (Some(batch), Some(part)) = (&self.batch, self.get(start..end).filter(|part| !part.is_empty()))
        else {
            return Entries::default();
        };
        let more = |old: u32, more: usize| u32::try_from(more).ok().and_then(|more| old.checked_add(more));
        let before = more(self.part.before(), start).filter(|before| *before < CONF_CHANGE);
        match (before, more(self.part.after, self.len().saturating_sub(end))) {
            (Some(before), Some(after)) => Entries::new(batch.clone(), before, after),
            (None, _) | (_, None) => part.to_vec().into(),
        }
    }

    /// Returns the entries from position `first` on whose total [`encoded_len`](Entries::encoded_len) fits
    /// into `max_bytes`. Returns at least one entry, unless there are none.
    #[must_use]
    pub fn fitting(&self, first: usize, max_bytes: u64) -> Entries {
        self.fitting_in(first..self.len(), max_bytes)
    }

    /// Like [`fitting`](Entries::fitting), for the entries at these positions. Its time depends only on the
    /// number of entries that it returns.
    #[must_use]
    pub fn fitting_in(&self, range: Range<usize>, max_bytes: u64) -> Entries {
        // A saturated length would have to be counted.
        if range.is_empty() || self.part.encoded < u32::MAX && self.encoded_len() <= max_bytes {
            return self.slice(range);
        }
        let first = range.start;
        let mut bytes: u64 = 0;
        let fits = |entry: &&Entry| {
            bytes = bytes.saturating_add(entry.encoded_len());
            bytes <= max_bytes
        };
        let count = self.iter().skip(first).take(range.len()).take_while(fits).count();
        self.slice(first..first.saturating_add(count.max(1)))
    }

    /// Converts each entry into a type of your own. If no other value shares the batch, `convert` gets the
    /// entries themselves, so that it needn't clone their payloads. Otherwise it borrows them.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub fn map_into<T>(mut self, mut convert: impl FnMut(Cow<'_, Entry>) -> T) -> Vec<T> {
        let before = usize::try_from(self.part.before()).unwrap_or(usize::MAX);
        let range = before..before.saturating_add(self.len());
        let unshared = self.batch.as_mut().filter(|batch| Arc::strong_count(batch) == 1);
        let Some(entries) = unshared.and_then(|batch| Arc::get_mut(batch)?.get_mut(range)) else {
            return self
                .iter()
                .map(
                    #[cfg_attr(not(target_os = "none"), inline(always))]
                    |entry| convert(Cow::Borrowed(entry)),
                )
                .collect();
        };
        entries
            .iter_mut()
            .map(
                #[cfg_attr(not(target_os = "none"), inline(always))]
                |entry| {
                    convert(Cow::Owned(Entry {
                        payload: core::mem::replace(&mut entry.payload, Payload::TermStart),
                        ..*entry
                    }))
                },
            )
            .collect()
    }
}

fn sum_of(entries: &[Entry], len: impl Fn(&Entry) -> u64) -> u64 {
    entries.iter().fold(0, |sum, entry| sum.saturating_add(len(entry)))
}

impl Deref for Entries {
    type Target = [Entry];

    fn deref(&self) -> &[Entry] {
        let Some(batch) = &self.batch else { return &[] };
        let before = usize::try_from(self.part.before()).unwrap_or(usize::MAX);
        let end = batch.len().saturating_sub(usize::try_from(self.part.after).unwrap_or(usize::MAX));
        batch.get(before..end).unwrap_or_default()
    }
}

impl From<Vec<Entry>> for Entries {
    fn from(entries: Vec<Entry>) -> Entries {
        if entries.is_empty() { Entries::default() } else { Entries::new(entries.into(), 0, 0) }
    }
}

impl<const N: usize> From<[Entry; N]> for Entries {
    fn from(entries: [Entry; N]) -> Entries {
        entries.into_iter().collect()
    }
}

impl FromIterator<Entry> for Entries {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Entries {
        let entries = entries.into_iter();
        if entries.size_hint() == (0, Some(0)) {
            return Entries::default();
        }
        let batch: Arc<[Entry]> = entries.collect();
        if batch.is_empty() { Entries::default() } else { Entries::new(batch, 0, 0) }
    }
}

impl<'a> IntoIterator for &'a Entries {
    type Item = &'a Entry;
    type IntoIter = core::slice::Iter<'a, Entry>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Clones each entry; the payloads stay shared.
impl IntoIterator for Entries {
    type Item = Entry;
    type IntoIter = alloc::vec::IntoIter<Entry>;

    #[allow(clippy::unnecessary_to_owned, reason = "the iterator must own its items")]
    fn into_iter(self) -> Self::IntoIter {
        self.to_vec().into_iter()
    }
}

impl PartialEq for Entries {
    fn eq(&self, other: &Entries) -> bool {
        **self == **other
    }
}

impl Eq for Entries {}

impl PartialEq<Vec<Entry>> for Entries {
    fn eq(&self, other: &Vec<Entry>) -> bool {
        **self == **other
    }
}

impl Hash for Entries {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl fmt::Debug for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self).finish()
    }
}
