//! The map, in two layers: a base that snapshots share, and an overlay with later writes.
//!
//! Taking a snapshot only copies a reference to the base, whatever its size. While the snapshot exists,
//! writes go to the overlay, and reads look there first. Once the snapshot is dropped, each applied command
//! moves a few keys back to the base, so that no command has to wait long. A snapshot therefore costs a
//! second lookup per read and a second insertion per key written in the meantime.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use raft_etcd::Keys;
use raft_etcd::messages::KeyValue;

use super::Versioned;

/// The number of keys that each command moves back to the base.
const SETTLED_AT_ONCE: usize = 32;
/// The memory that a key or an earlier value takes in addition to its own bytes. All nodes must agree on this
/// number.
pub(super) const OVERHEAD: usize = 200;

pub(super) type Map = BTreeMap<Bytes, Record>;

/// The state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) versioned: Versioned,
    /// `None` if the value was set before revisions were counted.
    pub(super) revised: Option<Box<Revised>>,
}

/// The revisions, the version and the lease of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Revised {
    pub(super) created: i64,
    pub(super) modified: i64,
    pub(super) version: i64,
    pub(super) lease: i64,
}

impl Record {
    /// Returns what etcd's protocol knows about the key. If the value was set before revisions were counted,
    /// its log index takes the place of the revisions.
    pub(super) fn revised(&self) -> Revised {
        self.revised.as_deref().copied().unwrap_or_else(|| {
            let index = i64::try_from(self.versioned.modified.get()).unwrap_or(i64::MAX);
            Revised { created: index, modified: index, version: 1, lease: 0 }
        })
    }

    /// Returns the key in this state as a message.
    pub(super) fn message(&self, key: &Bytes) -> KeyValue {
        let Revised { created, modified, version, lease } = self.revised();
        KeyValue {
            key: key.clone(),
            create_revision: created,
            mod_revision: modified,
            version,
            value: self.versioned.value.clone(),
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

/// The map. See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Store {
    base: Arc<Map>,
    /// Writes since the last snapshot. `None` means that the key was removed.
    overlay: BTreeMap<Bytes, Option<Record>>,
    len: usize,
    size: u64,
}

impl Store {
    /// Creates a store with this content.
    pub(super) fn of(map: Map) -> Store {
        let size = map.iter().map(|(key, record)| size(key.len(), Some(record))).sum();
        Store { len: map.len(), size, base: Arc::new(map), overlay: BTreeMap::new() }
    }

    /// Returns the number of keys.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns the [`size`] of all keys.
    pub(super) fn size(&self) -> u64 {
        self.size
    }

    /// Returns a key with its state.
    pub(super) fn get(&self, key: &[u8]) -> Option<(&Bytes, &Record)> {
        match self.overlay.get_key_value(key) {
            Some((key, newer)) => Some((key, newer.as_ref()?)),
            None => self.base.get_key_value(key),
        }
    }

    /// Returns the keys that start with `prefix` and come after `after`, in order.
    pub(super) fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        after: Option<&'a [u8]>,
    ) -> impl Iterator<Item = (&'a Bytes, &'a Record)> {
        let start = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            Some(_) | None => Bound::Included(prefix),
        };
        self.range((start, Bound::Unbounded)).take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Returns the selected keys, in order.
    pub(super) fn select<'a>(&'a self, keys: Keys<'a>) -> impl Iterator<Item = (&'a Bytes, &'a Record)> {
        self.range(keys.bounds())
    }

    pub(super) fn range<'a>(
        &'a self,
        range: (Bound<&'a [u8]>, Bound<&'a [u8]>),
    ) -> impl Iterator<Item = (&'a Bytes, &'a Record)> {
        let newer = self.overlay.range::<[u8], _>(range).map(|(key, record)| (key, record.as_ref()));
        merge(self.base.range::<[u8], _>(range), newer)
    }

    /// Sets the state of a key, or removes the key. Returns the previous state.
    pub(super) fn set(&mut self, key: Bytes, record: Option<Record>) -> Option<Record> {
        let len = key.len();
        let count =
            |state: Option<&Record>| (usize::from(state.is_some()), state.map_or(0, |_| size(len, state)));
        let (added, grown) = count(record.as_ref());
        let before = match Arc::get_mut(&mut self.base) {
            // If the key is still in the overlay, writing to the base would have no effect.
            Some(base) if self.overlay.is_empty() || !self.overlay.contains_key(&key) => {
                move_into(base, key, record)
            }
            _ => match self.overlay.insert(key.clone(), record) {
                Some(newer) => newer,
                None => self.base.get(&key).cloned(),
            },
        };
        let (removed, shrunk) = count(before.as_ref());
        self.len = self.len + added - removed;
        self.size = self.size + grown - shrunk;
        before
    }

    /// Moves some keys from the overlay to the base, unless a snapshot shares the base.
    pub(super) fn settle(&mut self) {
        if self.overlay.is_empty() {
            return;
        }
        if let Some(base) = Arc::get_mut(&mut self.base) {
            for _ in 0..SETTLED_AT_ONCE {
                let Some((key, value)) = self.overlay.pop_first() else { break };
                move_into(base, key, value);
            }
        }
    }

    /// Returns a shared reference to the current map. This is free, except in two cases. If the overlay isn't
    /// empty, the rest of it is merged first. If an earlier snapshot still exists then, the map is copied,
    /// though not its keys and values.
    pub(super) fn freeze(&mut self) -> Arc<Map> {
        if !self.overlay.is_empty() {
            let base = Arc::make_mut(&mut self.base);
            while let Some((key, value)) = self.overlay.pop_first() {
                move_into(base, key, value);
            }
        }
        Arc::clone(&self.base)
    }
}

fn move_into(base: &mut Map, key: Bytes, value: Option<Record>) -> Option<Record> {
    match value {
        Some(value) => base.insert(key, value),
        None => base.remove(&key),
    }
}

/// Merges two layers of a map, both in order. In the newer one, `None` means that the key was removed.
pub(super) fn merge<'a>(
    older: impl Iterator<Item = (&'a Bytes, &'a Record)>,
    newer: impl Iterator<Item = (&'a Bytes, Option<&'a Record>)>,
) -> impl Iterator<Item = (&'a Bytes, &'a Record)> {
    let (mut older, mut newer) = (older.peekable(), newer.peekable());
    std::iter::from_fn(move || {
        loop {
            let order = match (older.peek(), newer.peek()) {
                (Some((old, _)), Some((new, _))) => old.cmp(new),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => return None,
            };
            if order == Ordering::Less {
                return older.next();
            }
            if order == Ordering::Equal {
                older.next();
            }
            if let Some((key, Some(record))) = newer.next() {
                return Some((key, record));
            }
        }
    })
}
