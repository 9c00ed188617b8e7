//! The layout of the database, and the [`Storage`] that reads it. Each change is one atomic batch.

use std::ops::Range;

use bytes::{Buf, Bytes, BytesMut};
use raft_core::proto::wire;
use raft_core::{
    ConfState, Entries, Index, InitialState, LogPosition, NodeId, Ready, Snapshot, SnapshotMetadata, Storage,
    StorageError, Term,
};

use crate::database::{Batch, Database, Result};
use crate::machine::Rows;

const HARD_STATE: &[u8] = b"hard state";
/// The position of the last applied entry and the members there, encoded as a snapshot without data.
const APPLIED: &[u8] = b"applied";
/// The position of the last entry that was removed from the beginning of the log, encoded likewise.
const COMPACTED: &[u8] = b"compacted";
/// The first byte of an entry's key.
const LOG: u8 = 1;
/// The first byte of a row's key.
const STATE: u8 = 2;

/// The log and the state of a node. Don't use it after a write has failed.
pub struct Tables<D> {
    database: D,
    compacted: LogPosition,
    last: Index,
}

impl<D: Database> Tables<D> {
    /// Stores the initial members of a new cluster. Only the operator's command may call this, because an
    /// empty database may also be a lost disk.
    ///
    /// # Errors
    /// Returns an error if the database has members or entries, or if it fails.
    pub fn bootstrap(database: &mut D, members: ConfState) -> Result<()> {
        let stored = read(database, APPLIED, wire::decode_snapshot)?.metadata.conf_state;
        if !stored.voters.is_empty() || database.scan(table(LOG))?.next().transpose()?.is_some() {
            return Err("the database belongs to a cluster already: just start this node".into());
        }
        database.write(Batch::from([marker(APPLIED, LogPosition::ZERO, members)]), true)
    }

    /// Opens the tables. An empty database has no members.
    pub fn open(database: D) -> Result<Self> {
        let compacted = read(&database, COMPACTED, wire::decode_snapshot)?.position();
        let last = match database.scan(table(LOG))?.try_fold(None, |_, row| row.map(Some))? {
            Some((_, entry)) => wire::decode_entry(entry.into())?.index,
            None => compacted.index,
        };
        Ok(Tables { database, compacted, last })
    }

    /// Stores the snapshot, the entries and the hard state of a `Ready`.
    pub fn write(&mut self, ready: &Ready) -> Result<()> {
        let mut batch = Batch::new();
        if let Some(snapshot) = &ready.snapshot {
            self.delete(table(LOG), &mut batch)?;
            self.delete(table(STATE), &mut batch)?;
            let mut data = snapshot.data.clone();
            while !data.is_empty() {
                batch.extend([row((data.try_get_u64()?, data.try_get_u64()?))]);
            }
            batch.extend([marker(APPLIED, snapshot.position(), snapshot.metadata.conf_state.clone())]);
            batch.extend([marker(COMPACTED, snapshot.position(), ConfState::default())]);
            (self.compacted, self.last) = (snapshot.position(), snapshot.metadata.index);
        }
        if let Some(first) = ready.entries.first().filter(|first| first.index <= self.last) {
            self.delete(entry_key(first.index)..table(LOG).end, &mut batch)?;
        }
        for entry in &ready.entries {
            batch.insert(entry_key(entry.index), Some(encoded(entry, wire::encode_entry)));
            self.last = entry.index;
        }
        if let Some(hard_state) = &ready.hard_state {
            batch.insert(HARD_STATE.to_vec(), Some(encoded(hard_state, wire::encode_hard_state)));
        }
        if batch.is_empty() && !ready.must_sync {
            Ok(())
        } else {
            self.database.write(batch, ready.must_sync)
        }
    }

    /// Stores the effects of the entries up to `applied`. Needs no sync, because the log has those entries.
    pub fn apply(&mut self, changed: Rows, applied: LogPosition, members: ConfState) -> Result<()> {
        let rows = changed.into_iter().map(row);
        self.database.write(rows.chain([marker(APPLIED, applied, members)]).collect(), false)
    }

    /// Removes the entries up to an applied index. Needs no sync, because a crash that keeps this batch keeps
    /// the state too. With the state in another database, you must sync that one first.
    pub fn compact(&mut self, index: Index) -> Result<()> {
        self.compacted = LogPosition::new(self.term(index)?, index);
        let mut batch = Batch::from([marker(COMPACTED, self.compacted, ConfState::default())]);
        self.delete(table(LOG).start..entry_key(index.next()), &mut batch)?;
        self.database.write(batch, false)
    }

    /// Returns the position of the last applied entry, and the members there.
    pub fn applied(&self) -> Result<SnapshotMetadata> {
        Ok(read(&self.database, APPLIED, wire::decode_snapshot)?.metadata)
    }

    /// Returns a row of the state.
    pub fn get(&self, row: u64) -> Result<u64> {
        self.database.get(&key(STATE, row))?.map_or(Ok(0), |value| number(&value))
    }

    /// Returns the whole state.
    pub fn rows(&self) -> Result<Rows> {
        let rows = self.database.scan(table(STATE))?;
        rows.map(|row| row.and_then(|(key, value)| Ok((number(&key[1..])?, number(&value)?)))).collect()
    }

    fn delete(&self, keys: Range<Vec<u8>>, batch: &mut Batch) -> Result<()> {
        self.database.scan(keys)?.try_for_each(|row| row.map(|(key, _)| _ = batch.insert(key, None)))
    }
}

impl<D: Database> Storage for Tables<D> {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        let hard_state = read(&self.database, HARD_STATE, wire::decode_hard_state)?;
        let applied = read(&self.database, APPLIED, wire::decode_snapshot)?.metadata;
        Ok(InitialState { hard_state, conf_state: applied.conf_state, state_index: applied.index })
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        Ok(self.compacted.index.next())
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        Ok(self.last)
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        if index == self.compacted.index {
            return Ok(self.compacted.term);
        }
        match self.database.get(&entry_key(index)).map_err(StorageError::Other)? {
            Some(entry) => Ok(wire::decode_entry(entry.into()).map_err(StorageError::other)?.term),
            None if index < self.compacted.index => Err(StorageError::Compacted),
            None => Err(StorageError::Unavailable),
        }
    }

    fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        if range.start <= self.compacted.index {
            return Err(StorageError::Compacted);
        } else if range.end > self.last.next() {
            return Err(StorageError::Unavailable);
        }
        let (keys, mut found, mut bytes) = (entry_key(range.start)..entry_key(range.end), Vec::new(), 0);
        for row in self.database.scan(keys).map_err(StorageError::Other)? {
            let (_, entry) = row.map_err(StorageError::Other)?;
            let entry = wire::decode_entry(entry.into()).map_err(StorageError::other)?;
            bytes += entry.encoded_len();
            // The first entry is returned whatever its size.
            if bytes > max_bytes && !found.is_empty() {
                break;
            }
            found.push(entry);
        }
        Ok(found.into())
    }

    /// Takes a snapshot of the current state, so the loop can ignore `snapshot_needed`.
    fn snapshot(&self, at_least: Index, _to: NodeId) -> Result<Snapshot, StorageError> {
        let metadata = read(&self.database, APPLIED, wire::decode_snapshot)?.metadata;
        if metadata.index < at_least || metadata.index.is_zero() {
            return Err(StorageError::SnapshotTemporarilyUnavailable);
        }
        let rows = self.rows().map_err(StorageError::Other)?;
        let data =
            rows.into_iter().flat_map(|(row, value)| [row, value]).flat_map(u64::to_be_bytes).collect();
        Ok(Snapshot { metadata, data })
    }
}

fn table(prefix: u8) -> Range<Vec<u8>> {
    vec![prefix]..vec![prefix + 1]
}

/// Returns a big-endian key, which sorts like its number.
fn key(prefix: u8, number: u64) -> Vec<u8> {
    [&[prefix][..], &number.to_be_bytes()].concat()
}

fn entry_key(index: Index) -> Vec<u8> {
    key(LOG, index.get())
}

fn number(bytes: &[u8]) -> Result<u64> {
    Ok(u64::from_be_bytes(bytes.try_into()?))
}

fn row((row, value): (u64, u64)) -> (Vec<u8>, Option<Vec<u8>>) {
    (key(STATE, row), Some(value.to_be_bytes().to_vec()))
}

fn marker(key: &[u8], position: LogPosition, members: ConfState) -> (Vec<u8>, Option<Vec<u8>>) {
    (key.to_vec(), Some(encoded(&Snapshot::new(position, members, Bytes::new()), wire::encode_snapshot)))
}

fn encoded<T>(value: &T, encode: fn(&T, &mut BytesMut)) -> Vec<u8> {
    let mut buffer = BytesMut::new();
    encode(value, &mut buffer);
    buffer.into()
}

/// Reads a value. A missing one decodes as its default.
fn read<T>(
    database: &impl Database,
    key: &[u8],
    decode: fn(Bytes) -> Result<T, wire::DecodeError>,
) -> Result<T, StorageError> {
    let value = database.get(key).map_err(StorageError::Other)?;
    decode(value.unwrap_or_default().into()).map_err(StorageError::other)
}
