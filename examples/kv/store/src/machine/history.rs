//! The changes since the compacted revision, each with the key's state before it. Clones share them.
//!
//! The state of a key at an earlier revision is the one before its first change after that revision. So each
//! value is stored once, here or in the [store](super::store), and old changes can be dropped at any time.
//!
//! Changes are numbered in their order. The numbers, and how many compacted changes are still in memory,
//! differ between nodes, so neither may decide the effect of a command.

use std::cell::Cell;
use std::cmp::Ordering::Equal;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU32, Ordering};

use bytes::Bytes;
use raft_etcd::Keys;

use super::store::{Record, positions, size};
use super::tree::{Iter, Key, Tree};

/// The number of changes that are faster to scan than to look up in the index.
const FEW: u64 = 8;

/// A change of a key.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) key: Bytes,
    /// The key's state before. `None` means that it was absent.
    pub(super) before: Option<Box<Record>>,
    /// Whether the key exists after the change.
    pub(super) exists: bool,
    next: Link,
}

/// The distance from a change to the next one of its key, or 0.
///
/// It is set without copying the nodes that clones share. So it may point beyond the end of a clone, or to
/// the place of a change that was undone, and its target must be checked.
#[derive(Debug, Default)]
struct Link(AtomicU32);

impl Clone for Link {
    fn clone(&self) -> Link {
        Link(self.0.load(Ordering::Relaxed).into())
    }
}

/// The place of a change in the log. Both fields ascend.
#[derive(Clone, Copy, Debug)]
struct Stamp {
    revision: i64,
    /// The size of all changes before this one, in bytes.
    offset: u64,
}

/// A change with its number and its revision.
#[derive(Clone, Copy, Debug)]
pub(super) struct Numbered<'a> {
    pub(super) number: u64,
    pub(super) revision: i64,
    pub(super) change: &'a Change,
}

/// The changes, with an index of their keys.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// The changes with their revisions, in order.
    log: Tree<Stamp, Change>,
    /// The key and the number of each change in `log`.
    by_key: Tree<(Bytes, u64), ()>,
    /// The number of the first change in `log`.
    freed: u64,
    /// The number of the first change that isn't compacted.
    start: u64,
    /// The size of all changes that there ever were, in bytes.
    size: u64,
    /// The part of `size` that is compacted.
    compacted_size: u64,
    /// The first revision whose changes must stay in memory even if they are compacted, or 0. Clones share
    /// it.
    retained: Arc<AtomicI64>,
}

impl History {
    /// Returns the number of the next change.
    pub(super) fn end(&self) -> u64 {
        self.freed + self.log.len() as u64
    }

    /// Returns the number of the first change after a revision that isn't compacted.
    pub(super) fn after(&self, revision: i64) -> u64 {
        self.start.max(self.freed + self.log.rank(b"", |stamp| stamp.revision <= revision) as u64)
    }

    /// Returns the numbers of the changes after a revision that aren't compacted.
    pub(super) fn since(&self, revision: i64) -> Range<u64> {
        self.after(revision)..self.end()
    }

    /// Returns the size of the changes that aren't compacted, in bytes.
    pub(super) fn size(&self) -> u64 {
        self.size - self.compacted_size
    }

    /// Returns the revision of the first change that isn't compacted.
    pub(super) fn first(&self) -> Option<i64> {
        self.get(self.start).map(|first| first.revision)
    }

    /// Returns the last revision that must be compacted so that the rest has at most `limit` bytes.
    pub(super) fn last_beyond(&self, limit: u64) -> Option<i64> {
        if self.size() <= limit {
            return None;
        }
        let beyond = self.log.rank(b"", |stamp| stamp.offset < self.size - limit);
        self.log.at(beyond.checked_sub(1)?).map(|(stamp, _)| stamp.revision)
    }

    fn position(&self, number: u64) -> usize {
        usize::try_from(number - self.freed).unwrap_or(usize::MAX)
    }

    fn get(&self, number: u64) -> Option<Numbered<'_>> {
        self.log.at(self.position(number)).map(|(stamp, change)| Numbered {
            number,
            revision: stamp.revision,
            change,
        })
    }

    /// Returns the changes with these numbers.
    pub(super) fn changes(&self, numbers: Range<u64>) -> impl Iterator<Item = Numbered<'_>> + use<'_> {
        let changes = self.log.slice(self.position(numbers.start)..self.position(numbers.end));
        numbers.zip(changes).map(|(number, (stamp, change))| Numbered {
            number,
            revision: stamp.revision,
            change,
        })
    }

    /// Returns the position in the index of the first change of a key from this number on.
    fn rank(&self, key: &[u8], number: u64) -> usize {
        self.by_key.rank(key, |other| order(other, key, number).is_lt())
    }

    /// Returns the first change of a key from this number on.
    pub(super) fn next_of(&self, key: &[u8], number: u64) -> Option<&Change> {
        let ((found, number), ()) = self.by_key.seek(key, |other| order(other, key, number).is_lt())?;
        if found == key { self.get(*number).map(|next| next.change) } else { None }
    }

    /// Returns the state that a put has set, if its link leads to the change that has replaced that state.
    pub(super) fn linked_state(&self, put: Numbered<'_>) -> Option<&Record> {
        let distance = Some(put.change.next.0.load(Ordering::Relaxed)).filter(|distance| *distance > 0)?;
        let next = self.get(put.number + u64::from(distance))?.change;
        // A revision sets a key at most once.
        let state = next.before.as_deref().filter(|state| state.revised().modified == put.revision);
        state.filter(|_| compare(&next.key, &put.change.key).is_eq())
    }

    /// Returns the changes of each of these keys, in the order of the keys. The time for a key hardly depends
    /// on the number of its changes.
    pub(super) fn chains(&self, keys: Keys<'_>) -> impl Iterator<Item = Chain<'_>> + use<'_> {
        let mut rest = positions(&self.by_key, keys);
        std::iter::from_fn(move || {
            let ((key, first), ()) = self.by_key.slice(rest.clone()).next()?;
            rest.start = self.rank(key, u64::MAX);
            let ((_, last), ()) = self.by_key.at(rest.start - 1)?;
            Some(Chain { history: self, key, first: *first, last: *last })
        })
    }

    /// Selects the changes of some keys among those with these numbers, from the log or from the index,
    /// whichever has fewer entries to visit.
    pub(super) fn select<'a, 'k>(&'a self, keys: Keys<'k>, numbers: Range<u64>) -> Selection<'a, 'k> {
        let logged = numbers.end.saturating_sub(numbers.start);
        let indexed = (logged > FEW).then(|| match keys.single() {
            Some(key) => self.rank(key, numbers.start)..self.rank(key, numbers.end),
            None => positions(&self.by_key, keys),
        });
        let indexed = indexed.filter(|positions| (positions.len() as u64) < logged);
        Selection { history: self, keys, numbers, indexed: indexed.map(|found| self.by_key.slice(found)) }
    }

    /// Adds a change, after which the key `exists` or not.
    pub(super) fn push(&mut self, revision: i64, key: Bytes, before: Option<Record>, exists: bool) {
        let number = self.end();
        // The search for the end of the key's entries passes the last of them.
        let previous = Cell::new(None);
        let probe = |other: &(Bytes, u64)| {
            let bytes = compare(&other.0, &key);
            if bytes.is_eq() && other.1 < number {
                previous.set(previous.get().max(Some(other.1)));
            }
            bytes.then(other.1.cmp(&number))
        };
        self.by_key.upsert(&key, probe, |_| Some(((key.clone(), number), ())));
        if let Some(previous) =
            previous.get().filter(|previous| *previous >= self.freed).and_then(|it| self.get(it))
        {
            let distance = u32::try_from(number - previous.number).unwrap_or(0);
            previous.change.next.0.store(distance, Ordering::Relaxed);
        }
        let stamp = Stamp { revision, offset: self.size };
        self.size += size(key.len(), before.as_ref());
        self.log.push(stamp, Change { key, before: before.map(Box::new), exists, next: Link::default() });
    }

    /// Corrects [`Change::exists`] of each change that isn't the last of its key. A snapshot doesn't store
    /// it.
    pub(super) fn link(&mut self) {
        for (((key, number), ()), ((next_key, next), ())) in
            self.by_key.iter().zip(self.by_key.iter().skip(1))
        {
            if key == next_key {
                let exists = self.get(*next).is_some_and(|next| next.change.before.is_some());
                if let Some(change) = self.log.at_mut(self.position(*number)) {
                    change.exists = exists;
                }
            }
        }
    }

    /// Removes the last change if it was made after this revision, and isn't compacted.
    pub(super) fn pop_after(&mut self, revision: i64) -> Option<Change> {
        let number = self.since(revision).next_back()?;
        let (stamp, change) = self.log.remove_at(self.position(number))?;
        self.by_key.remove(&change.key, |other| order(other, &change.key, number));
        self.size = stamp.offset;
        Some(change)
    }

    /// Compacts the changes before a revision.
    pub(super) fn compact(&mut self, revision: i64) {
        self.start = self.after(revision - 1);
        self.compacted_size =
            self.log.at(self.position(self.start)).map_or(self.size, |(first, _)| first.offset);
    }

    /// Returns the number of compacted changes that are still in memory.
    pub(super) fn unfreed(&self) -> u64 {
        self.start - self.freed
    }

    /// Sets the first revision whose changes aren't freed.
    pub(super) fn retain(&self, from: Option<i64>) {
        self.retained.store(from.unwrap_or(0), Ordering::Relaxed);
    }

    /// Returns the number of the first change from a revision on, even if it is compacted. Returns `None` if
    /// a change of a revision before `end` may be missing.
    pub(super) fn first_in_memory(&self, from: i64, end: i64) -> Option<u64> {
        let earlier = self.log.rank(b"", |stamp| stamp.revision < from);
        // Otherwise a part of the first revision may have been freed.
        if earlier == 0 && self.freed > 0 {
            return None;
        }
        let (first, mut last) = (self.freed + earlier as u64, from - 1);
        for Numbered { revision, .. } in self.changes(first..self.start.max(first)) {
            // An import skips revisions.
            last = Some(revision).filter(|revision| *revision <= last + 1)?;
        }
        (last + 1 >= end).then_some(first)
    }

    /// Frees the oldest compacted changes, at most `most`.
    pub(super) fn free(&mut self, most: u64) {
        let mut count = self.position(self.freed + self.unfreed().min(most));
        if let from @ 1.. = self.retained.load(Ordering::Relaxed)
            && count > 0
        {
            count = count.min(self.log.rank(b"", |stamp| stamp.revision < from));
        }
        self.log.drain(0..count, |_, change| {
            self.by_key.remove(&change.key, |other| order(other, &change.key, self.freed));
            self.freed += 1;
        });
    }
}

impl Key for Stamp {
    fn bytes(&self) -> &[u8] {
        b""
    }
}

impl Key for (Bytes, u64) {
    fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Compares an entry of the index with a key and a number.
fn order(entry: &(Bytes, u64), key: &[u8], number: u64) -> std::cmp::Ordering {
    compare(&entry.0, key).then(entry.1.cmp(&number))
}

/// Compares two keys. The changes of a key usually share its memory.
fn compare(a: &[u8], b: &[u8]) -> std::cmp::Ordering {
    if std::ptr::eq(a, b) { Equal } else { a.cmp(b) }
}

/// The changes of one key that are in memory: see [`History::chains`].
pub(super) struct Chain<'a> {
    history: &'a History,
    pub(super) key: &'a Bytes,
    /// The numbers of its first and its last change.
    first: u64,
    last: u64,
}

impl<'a> Chain<'a> {
    /// Returns the first and the last of the changes from this number on.
    pub(super) fn ends_from(&self, number: u64) -> Option<(&'a Change, &'a Change)> {
        let get = |number| self.history.get(number).map(|found| found.change);
        let last = (number <= self.last).then(|| get(self.last))??;
        let first =
            if number <= self.first { get(self.first) } else { self.history.next_of(self.key, number) };
        Some((first?, last))
    }
}

/// The changes of some keys: see [`History::select`].
pub(super) struct Selection<'a, 'k> {
    history: &'a History,
    keys: Keys<'k>,
    numbers: Range<u64>,
    /// The entries of the index to visit, or `None` if the log is scanned.
    indexed: Option<Iter<'a, (Bytes, u64), ()>>,
}

impl<'a, 'k> Selection<'a, 'k> {
    /// Returns the number of entries that are visited to find all changes.
    pub(super) fn visits(&self) -> u64 {
        let logged = self.numbers.end.saturating_sub(self.numbers.start);
        self.indexed.as_ref().map_or(logged, |indexed| indexed.len() as u64)
    }

    /// Returns the changes in any order, without allocating.
    pub(super) fn unordered(self) -> impl Iterator<Item = Numbered<'a>> + use<'a, 'k> {
        let Selection { history, keys, numbers, indexed } = self;
        let logged =
            history.changes(if indexed.is_some() { numbers.end..numbers.end } else { numbers.clone() });
        let indexed = indexed.into_iter().flatten().map(|((_, number), ())| *number);
        let indexed = indexed.filter(move |number| numbers.contains(number));
        let logged = logged.filter(move |found| keys.contains(&found.change.key));
        logged.chain(indexed.filter_map(|number| history.get(number)))
    }

    /// Returns the changes in their order.
    pub(super) fn ordered(self) -> impl Iterator<Item = Numbered<'a>> + use<'a, 'k> {
        let (history, mut sorted) = (self.history, Vec::new());
        let in_order = if self.indexed.is_some() && self.keys.single().is_none() {
            let numbers = self.indexed.into_iter().flatten().map(|((_, number), ())| *number);
            sorted.extend(numbers.filter(|number| self.numbers.contains(number)));
            sorted.sort_unstable();
            None
        } else {
            Some(self.unordered())
        };
        in_order.into_iter().flatten().chain(sorted.into_iter().filter_map(|number| history.get(number)))
    }

    /// Restricts the selection of a range to a part of that range.
    pub(super) fn narrow(&mut self, keys: Keys<'k>) {
        let by_key = &self.history.by_key;
        self.keys = keys;
        self.indexed = self.indexed.is_some().then(|| by_key.slice(positions(by_key, keys)));
    }

    /// Shortens the selection so that it visits at most `most` entries. Returns the revision of the first
    /// change that may be missing then.
    pub(super) fn shorten(&mut self, most: u64) -> Option<i64> {
        if self.visits() <= most {
            return None;
        }
        let end = match (self.keys.single(), self.indexed.take()) {
            (Some(key), Some(_)) => {
                let start = self.history.rank(key, self.numbers.start);
                let end = start + usize::try_from(most).ok()?;
                self.indexed = Some(self.history.by_key.slice(start..end));
                self.history.by_key.at(end)?.0.1
            }
            // The index has the changes of a range in another order, so only the log has a beginning.
            _ => self.numbers.start + most,
        };
        self.numbers.end = end;
        self.history.get(end).map(|first| first.revision)
    }
}

#[cfg(test)]
mod tests {
    use raft_proto::Index;

    use super::*;
    use crate::machine::store::{Revised, Versioned};

    /// Draws puts and undoes some of them. The value of each state is its key.
    #[test]
    fn most_puts_are_linked_to_their_state_and_none_to_another() {
        let mut rng = fastrand::Rng::with_seed(1);
        let (mut history, mut modified, mut clones) = (History::default(), [0; 12], Vec::new());
        for revision in 1..300 {
            let (mut keys, before) = (Vec::from_iter(0..12_u8), modified);
            rng.shuffle(&mut keys);
            for key in keys.into_iter().take(rng.usize(1..9)) {
                let modified = std::mem::replace(&mut modified[usize::from(key)], revision);
                let revised = Revised { modified, version: 1, ..Revised::default() };
                let state =
                    Record::new(Versioned { value: vec![key].into(), modified: Index::ZERO }, Some(revised));
                history.push(revision, vec![key].into(), Some(state), true);
            }
            if rng.u8(..4) == 0 {
                while history.pop_after(revision - 1).is_some() {}
                modified = before;
            }
            clones.extend((revision % 100 == 99).then(|| history.clone()));
        }
        for history in clones {
            let mut linked = 0;
            for put in history.changes(0..history.end()) {
                let Some(state) = history.linked_state(put) else { continue };
                assert_eq!(
                    (&state.versioned.value, state.revised().modified),
                    (&put.change.key, put.revision)
                );
                linked += 1;
            }
            assert!(linked > history.end() * 9 / 10, "{linked} of {}", history.end());
        }
    }
}
