//! The log and the state machine in one database, with a copy in memory.

use std::io;
use std::mem::take;

use protobuf::Message as PbMessage;
use raft::prelude::*;
use raft::storage::MemStorage;
use raft::{GetEntriesContext, Result, StorageError};

/// Keys with their new values. `None` deletes a key.
pub type Batch = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// An ordered key-value store, such as RocksDB.
pub trait Database {
    /// Returns the value of a key.
    fn get(&self, key: &[u8]) -> Option<Vec<u8>>;
    /// Writes a batch atomically.
    fn write(&self, batch: Batch, sync: bool) -> io::Result<()>;
}

pub const HARD_STATE: &[u8] = b"hard state";
/// The state machine with its index and members, as a snapshot.
pub const APPLIED: &[u8] = b"applied";
/// The index and the term of the last compacted entry, as an empty snapshot.
pub const COMPACTED: &[u8] = b"compacted";

/// The number of applied entries that trigger a compaction.
const LOG_LENGTH: u64 = 6;

/// Changes are readable at once, and collect in a batch for the database.
pub struct Store {
    log: MemStorage,
    pub applied: Snapshot,
    batch: Batch,
}

pub fn decode<M: PbMessage>(bytes: &[u8]) -> Result<M> {
    let mut decoded = M::new();
    decoded.merge_from_bytes(bytes)?;
    Ok(decoded)
}

pub fn empty_snapshot(index: u64, term: u64) -> Snapshot {
    let mut snapshot = Snapshot::default();
    (snapshot.mut_metadata().index, snapshot.mut_metadata().term) = (index, term);
    snapshot
}

impl Store {
    pub fn open(database: &impl Database) -> Result<Store> {
        let log = MemStorage::new();
        if let Some(compacted) = database.get(COMPACTED) {
            log.wl().apply_snapshot(decode(&compacted)?)?;
        }
        while let Some(entry) = database.get(&(log.last_index()? + 1).to_be_bytes()) {
            log.wl().append(&[decode(&entry)?])?;
        }
        if let Some(hard_state) = database.get(HARD_STATE) {
            log.wl().set_hardstate(decode(&hard_state)?);
        }
        Ok(Store { log, applied: decode(&database.get(APPLIED).unwrap_or_default())?, batch: Batch::new() })
    }

    pub fn take_batch(&mut self) -> Batch {
        take(&mut self.batch)
    }

    fn put(&mut self, key: &[u8], value: &impl PbMessage) -> Result<()> {
        self.batch.push((key.to_vec(), Some(value.write_to_bytes()?)));
        Ok(())
    }

    fn delete(&mut self, first: u64, last: u64) {
        self.batch.extend((first..=last).map(|index| (index.to_be_bytes().to_vec(), None)));
    }

    pub fn set_hard_state(&mut self, hard_state: &HardState) -> Result<()> {
        self.log.wl().set_hardstate(hard_state.clone());
        self.put(HARD_STATE, hard_state)
    }

    pub fn set_commit(&mut self, commit: u64) -> Result<()> {
        self.set_hard_state(&HardState { commit, ..self.initial_state()?.hard_state })
    }

    pub fn set_applied(&mut self, applied: Snapshot) -> Result<()> {
        self.put(APPLIED, &applied)?;
        self.applied = applied;
        Ok(())
    }

    pub fn append(&mut self, entries: &[Entry]) -> Result<()> {
        if let Some(last) = entries.last() {
            self.delete(last.index + 1, self.last_index()?);
        }
        self.log.wl().append(entries)?;
        entries.iter().try_for_each(|entry| self.put(&entry.index.to_be_bytes(), entry))
    }

    pub fn apply_snapshot(&mut self, snapshot: &Snapshot) -> Result<()> {
        self.delete(self.first_index()?, self.last_index()?);
        self.put(COMPACTED, &empty_snapshot(snapshot.get_metadata().index, snapshot.get_metadata().term))?;
        self.log.wl().apply_snapshot(snapshot.clone())?;
        self.set_applied(snapshot.clone())
    }

    pub fn compact_if_due(&mut self) -> Result<()> {
        let (first, applied) = (self.first_index()?, self.applied.get_metadata().index);
        if applied + 1 >= first + LOG_LENGTH {
            self.delete(first, applied);
            let compacted = empty_snapshot(applied, self.term(applied)?);
            self.put(COMPACTED, &compacted)?;
            // In raft-rs, `MemStorage::compact` forgets the term of the last compacted entry.
            let rest =
                self.entries(applied + 1, self.last_index()? + 1, None, GetEntriesContext::empty(false))?;
            let (state, mut log) = (self.initial_state()?, self.log.wl());
            log.apply_snapshot(compacted)?;
            log.append(&rest)?;
            log.set_hardstate(state.hard_state);
        }
        Ok(())
    }
}

impl Storage for Store {
    fn initial_state(&self) -> Result<RaftState> {
        let members = self.applied.get_metadata().get_conf_state().clone();
        Ok(RaftState::new(self.log.rl().hard_state().clone(), members))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        self.log.entries(low, high, max_size, context)
    }

    fn term(&self, index: u64) -> Result<u64> {
        self.log.term(index)
    }

    fn first_index(&self) -> Result<u64> {
        self.log.first_index()
    }

    fn last_index(&self) -> Result<u64> {
        self.log.last_index()
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> Result<Snapshot> {
        if self.applied.get_metadata().index < request_index {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(self.applied.clone())
    }
}
