//! The keys with their current state. Clones share them.

use std::ops::{Bound, Range};

use bytes::Bytes;
use raft_etcd::Keys;
use raft_etcd::messages::KeyValue;
use raft_proto::Index;

use super::tree::{Iter, Key, Tree};

/// The memory that a key or an earlier value takes in addition to its own bytes. All nodes must agree on this
/// number.
pub(super) const OVERHEAD: usize = 200;

/// A value with the index that set it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Versioned {
    /// The value.
    pub value: Bytes,
    /// The index of the command that set the value.
    pub modified: Index,
}

/// The state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) versioned: Versioned,
    /// All zero if the value was set before revisions were counted. An `Option` would take 8 more bytes.
    revised: Revised,
}

/// The revisions, the version and the lease of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Revised {
    pub(super) created: i64,
    pub(super) modified: i64,
    /// At least 1.
    pub(super) version: i64,
    pub(super) lease: i64,
}

impl Record {
    /// Creates a record. `revised` is `None` until revisions are counted.
    pub(super) fn new(versioned: Versioned, revised: Option<Revised>) -> Record {
        Record { versioned, revised: revised.unwrap_or_default() }
    }

    /// Returns whether the value was set while revisions were counted.
    pub(super) fn is_revised(&self) -> bool {
        self.revised.version != 0
    }

    /// Returns what etcd's protocol knows about the key. If the value was set before revisions were counted,
    /// its log index takes the place of the revisions.
    pub(super) fn revised(&self) -> Revised {
        if self.is_revised() {
            return self.revised;
        }
        let index = i64::try_from(self.versioned.modified.get()).unwrap_or(i64::MAX);
        Revised { created: index, modified: index, version: 1, lease: 0 }
    }

    /// Returns the key in this state as a message.
    pub(super) fn message(&self, key: &Bytes) -> KeyValue {
        KeyValue { value: self.versioned.value.clone(), ..self.message_without_value(key) }
    }

    /// Returns the key in this state as a message with an empty value.
    pub(super) fn message_without_value(&self, key: &Bytes) -> KeyValue {
        let Revised { created, modified, version, lease } = self.revised();
        KeyValue {
            key: key.clone(),
            create_revision: created,
            mod_revision: modified,
            version,
            value: Bytes::new(),
            lease,
        }
    }
}

/// Returns the lease of a key in this state, or 0 if it has none.
pub(super) fn lease_of(state: Option<&Record>) -> i64 {
    state.map_or(0, |record| record.revised().lease)
}

/// Returns the size of a key of this length in this state, in bytes. It counts towards the limits.
pub(super) fn size(key: usize, state: Option<&Record>) -> u64 {
    let value = state.map_or(0, |record| record.versioned.value.len());
    u64::try_from(key + value + OVERHEAD).unwrap_or(u64::MAX)
}

impl Key for Bytes {
    fn bytes(&self) -> &[u8] {
        self
    }
}

/// Returns the positions of the selected keys in a tree.
pub(super) fn positions<K: Key, V>(tree: &Tree<K, V>, keys: Keys<'_>) -> Range<usize> {
    let (start, end) = keys.bounds();
    let rank = |bound: Bound<&[u8]>| match bound {
        Bound::Included(last) => tree.rank(last, |key| key.bytes() <= last),
        Bound::Excluded(end) => tree.rank(end, |key| key.bytes() < end),
        Bound::Unbounded => tree.len(),
    };
    let start = match start {
        Bound::Included(first) => rank(Bound::Excluded(first)),
        Bound::Excluded(before) => rank(Bound::Included(before)),
        Bound::Unbounded => 0,
    };
    start..rank(end)
}

/// The keys. See the [module](self).
#[derive(Clone, Debug, Default)]
pub(super) struct Store {
    map: Tree<Bytes, Record>,
    size: u64,
}

impl Store {
    /// Returns the number of keys.
    pub(super) fn len(&self) -> usize {
        self.map.len()
    }

    /// Returns the [`size`] of all keys.
    pub(super) fn size(&self) -> u64 {
        self.size
    }

    /// Returns a key with its state.
    pub(super) fn get(&self, key: &[u8]) -> Option<&(Bytes, Record)> {
        self.map.find(key, |other| other[..].cmp(key))
    }

    /// Returns the keys from `first` on that come after `after`, in order.
    pub(super) fn starting(&self, first: &[u8], after: Option<&[u8]>) -> Iter<'_, Bytes, Record> {
        let start = match after.filter(|after| *after >= first) {
            Some(after) => self.map.rank(after, |key| key[..] <= *after),
            None => self.map.rank(first, |key| key[..] < *first),
        };
        self.map.slice(start..self.len())
    }

    /// Returns the selected keys, in order.
    pub(super) fn select(&self, keys: Keys<'_>) -> Iter<'_, Bytes, Record> {
        self.map.slice(positions(&self.map, keys))
    }

    /// Sets the state of a key to the result of `make`, which receives the previous state. Returns the stored
    /// key, which is a copy, and the previous state.
    pub(super) fn put(
        &mut self,
        key: &[u8],
        make: impl FnOnce(Option<&Record>) -> Record,
    ) -> (Bytes, Option<Record>) {
        let (mut stored, mut before) = (Bytes::new(), None);
        let change = |entry: Option<(&Bytes, &mut Record)>| {
            let record = make(entry.as_ref().map(|(_, record)| &**record));
            self.size += size(key.len(), Some(&record));
            let Some((known, current)) = entry else {
                stored = Bytes::copy_from_slice(key);
                return Some((stored.clone(), record));
            };
            self.size -= size(key.len(), Some(current));
            (stored, before) = (known.clone(), Some(std::mem::replace(current, record)));
            None
        };
        self.map.upsert(key, |other| other[..].cmp(key), change);
        (stored, before)
    }

    /// Adds a key of a snapshot. Returns false, and changes nothing, unless the key is above all others.
    #[must_use]
    pub(super) fn push(&mut self, key: Bytes, record: Record) -> bool {
        let ascends = self.map.iter().next_back().is_none_or(|(last, _)| *last < key);
        if ascends {
            self.size += size(key.len(), Some(&record));
            self.map.push(key, record);
        }
        ascends
    }

    /// Removes a key. Returns it with its state.
    pub(super) fn remove(&mut self, key: &[u8]) -> Option<(Bytes, Record)> {
        let (key, record) = self.map.remove(key, |other| other[..].cmp(key))?;
        self.size -= size(key.len(), Some(&record));
        Some((key, record))
    }

    /// Removes the selected keys, and passes them to `take` in order.
    pub(super) fn drain(&mut self, keys: Keys<'_>, mut take: impl FnMut(Bytes, Record)) {
        self.map.drain(positions(&self.map, keys), |key, record| {
            self.size -= size(key.len(), Some(&record));
            take(key, record);
        });
    }
}
