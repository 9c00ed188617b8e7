//! A key-value store in one file, to which each batch appends its pairs.

use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

use crate::contents::Pairs;
use crate::files::{Inode, Path};
use crate::recorder::{DiskFault, SharedRecorder};

/// The length that stands for the value of a deleted key.
const DELETED: u32 = u32::MAX;

/// An ordered key-value store, which stands in for RocksDB or LMDB behind a trait of your own. Open it
/// with [`Io::database`](crate::Io::database). Clones refer to the same store.
///
/// A crash keeps the synced batches, and the later ones up to any one. Two stores lose their batches
/// independently, so use one store with key prefixes for the tables of one database.
///
/// A killed process leaves its unsynced batches readable, so [flush](Store::flush) a store after you open it.
///
/// The kit never damages a store. `raft_core::guide::storage` lists the checks that a real database needs to
/// detect damage. Don't use sled, because a power cut can lose batches that it has flushed.
#[derive(Clone, Debug)]
pub struct Store {
    recorder: SharedRecorder,
    name: Path,
    inode: Inode,
}

impl Store {
    pub(crate) fn open(shared: &SharedRecorder, name: &Path) -> io::Result<Store> {
        let mut recorder = shared.lock();
        let inode = recorder.find(name).unwrap_or_else(|_| recorder.files.create(name, true));
        if !recorder.stores.contains_key(&inode) {
            let file = recorder.files.file(inode);
            let (start, mut pairs) = file.checkpoint.clone();
            if !file.is_store || replay(file.cache.read(start..file.cache.len()).into(), &mut pairs).is_none()
            {
                return Err(io::Error::other(format!("the file {name:?} isn't a store: use another name")));
            }
            recorder.stores.insert(inode, pairs);
        }
        Ok(Store { recorder: shared.clone(), name: name.clone(), inode })
    }

    /// Returns the value of a key.
    pub fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.recorder.lock().stores[&self.inode].get(key).map(|value| value.to_vec())
    }

    /// Returns the keys in a range with their values, in the order of their bytes.
    pub fn range(&self, keys: impl RangeBounds<Vec<u8>>) -> Vec<(Vec<u8>, Vec<u8>)> {
        let recorder = self.recorder.lock();
        let (start, end) = (keys.start_bound().map(Vec::as_slice), keys.end_bound().map(Vec::as_slice));
        let pairs = recorder.stores[&self.inode].range::<[u8], _>((start, Bound::Unbounded));
        let is_within = |key: &[u8]| RangeBounds::<[u8]>::contains(&(Bound::Unbounded, end), key);
        pairs
            .take_while(|(key, _)| is_within(key))
            .map(|(key, value)| (key.to_vec(), value.to_vec()))
            .collect()
    }

    /// Sets the keys in order and atomically. `None` deletes a key. With `sync`, this batch and all before it
    /// are then durable. As in LMDB, a batch that is empty or only deletes missing keys syncs nothing.
    ///
    /// # Errors
    /// Sometimes returns an error. The batch may then be written or not.
    pub fn write(
        &self,
        batch: impl IntoIterator<Item = (Vec<u8>, Option<Vec<u8>>)>,
        sync: bool,
    ) -> io::Result<()> {
        let (mut log, mut has_effect) = (Vec::new(), false);
        for (key, value) in batch {
            has_effect = has_effect || value.is_some() || self.get(&key).is_some();
            encode(&key, value.as_deref(), &mut log);
        }
        let recorder = &mut *self.recorder.lock();
        if !has_effect {
            if sync && !recorder.files.contents(self.inode).is_durable() {
                recorder.record("writes a batch without effect, which doesn't flush", &self.name);
            }
            return Ok(());
        } else if !log.is_empty() {
            recorder.admit(&[DiskFault::Write, DiskFault::Full], &self.name)?;
            let file = recorder.files.file(self.inode);
            let pairs = recorder.stores.entry(self.inode).or_default();
            // A checkpoint costs a copy of the pairs, which the bytes since the last one pay for.
            if file.is_durable() && file.cache.len() > file.checkpoint.0 + 4 * pairs.len() {
                file.checkpoint = (file.cache.len(), Arc::clone(pairs));
            }
            let bytes = file.cache.len()..file.cache.len() + log.len();
            file.write(bytes.start, &log);
            replay(log.into(), pairs);
            recorder.record_bytes("writes a batch to", &self.name, Some(bytes));
        }
        if sync { recorder.sync(self.inode) } else { Ok(()) }
    }

    /// Makes all batches durable.
    ///
    /// # Errors
    /// Sometimes returns an error.
    pub fn flush(&self) -> io::Result<()> {
        self.recorder.lock().sync(self.inode)
    }
}

fn encode(key: &[u8], value: Option<&[u8]>, log: &mut Vec<u8>) {
    for part in [Some(key), value] {
        log.put_u32(part.map_or(DELETED, |bytes| bytes.len() as u32));
        log.put_slice(part.unwrap_or_default());
    }
}

/// Applies a log to the pairs. Returns `None` if it is invalid.
fn replay(mut log: Bytes, pairs: &mut Pairs) -> Option<()> {
    let part = |log: &mut Bytes| match log.try_get_u32().ok()? {
        DELETED => Some(None),
        length => (length as usize <= log.len()).then(|| Some(log.split_to(length as usize))),
    };
    while !log.is_empty() {
        match (part(&mut log)??, part(&mut log)?) {
            (key, Some(value)) => Arc::make_mut(pairs).insert(key, value),
            (key, None) => Arc::make_mut(pairs).remove(&key[..]),
        };
    }
    Some(())
}
