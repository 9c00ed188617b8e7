//! The code of `raft-core/guide/durable_state.md`.

use std::collections::BTreeMap;
use std::io::{Read, Write};

use raft_core::bytes::BytesMut;
use raft_core::proto::wire;
use raft_core::sessions::{Outcome, Record, Sessions};
use raft_core::{Committed, Config, Entry, Index, RawNode, Ready, Snapshot, SnapshotMetadata};
use raft_disk::DiskStorage;

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
/// Changed rows. `None` deletes a row.
pub type Rows = BTreeMap<Vec<u8>, Option<Vec<u8>>>;
/// Writes the rows of one moment. It may run on another thread.
pub type Export = Box<dyn FnOnce(&mut dyn Write) -> Result<()> + Send>;

/// The calls that the state needs from your database.
pub trait Database {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>>;
    /// Returns the rows whose keys begin with `prefix`.
    fn scan(&self, prefix: &[u8]) -> Result<Vec<(Vec<u8>, Vec<u8>)>>;
    /// Stores the rows in one transaction, which needs no sync.
    fn write(&mut self, rows: Rows) -> Result<()>;
    /// Makes all earlier transactions durable.
    fn sync(&mut self) -> Result<()>;
    /// Opens a read transaction now, from which the result writes all rows later.
    fn export(&self) -> Result<Export>;
    /// Replaces all rows by those of an export, and then stores `rows`, in one transaction.
    fn import(&mut self, export: impl Read, rows: Rows) -> Result<()>;
}

/// The row with the applied index and the members, and the prefixes of the clients' and the service's rows.
const APPLIED: &[u8] = b"applied";
const CLIENTS: &[u8] = b"clients/";
const DATA: &[u8] = b"data/";

pub struct State<D> {
    pub database: D,
    /// The value of the row `APPLIED`.
    applied: SnapshotMetadata,
    sessions: Sessions,
    last_checkpoint: Index,
}

impl<D: Database> State<D> {
    pub fn start(config: Config, disk: DiskStorage, mut database: D) -> Result<(RawNode<DiskStorage>, Self)> {
        // A killed process may have left transactions that are readable, but not durable.
        database.sync()?;
        let mut state = State {
            applied: wire::decode_snapshot(database.get(APPLIED)?.unwrap_or_default().into())?.metadata,
            sessions: load_sessions(&database)?,
            last_checkpoint: disk.snapshot_index(),
            database,
        };
        // The node may have crashed after it stored a snapshot, and before the database was as far.
        if state.applied.index < disk.snapshot_index() {
            state.restore(&disk)?;
        }
        let node = RawNode::builder(config).applied(state.applied.clone()).start(disk)?;
        if state.applied.index.is_zero() {
            state.applied.conf_state = node.inspect().conf_state();
        }
        Ok((node, state))
    }

    /// Replaces the state by the latest snapshot.
    fn restore(&mut self, disk: &DiskStorage) -> Result<()> {
        if let Some(file) = disk.open_snapshot(disk.snapshot_index())? {
            self.applied =
                SnapshotMetadata::of_state(file.metadata().index, file.metadata().conf_state.clone());
            self.database.import(file, Rows::from([applied_row(&self.applied)]))?;
            self.sessions = load_sessions(&self.database)?;
        }
        Ok(())
    }

    /// Applies a persisted `Ready`. Calls `done` for each entry, with an outcome if it has a command.
    pub fn apply(
        &mut self,
        node: &mut RawNode<DiskStorage>,
        ready: &Ready,
        mut done: impl FnMut(&Entry, Option<Outcome>),
    ) -> Result<()> {
        let mut rows = Rows::new();
        for committed in ready.committed() {
            match committed {
                Committed::Snapshot(_) => self.restore(node.storage())?,
                Committed::Entry(entry) => done(entry, self.apply_entry(node, entry, &mut rows)?),
            }
        }
        if ready.committed_entries.is_empty() {
            return Ok(());
        }
        for Record { key, value } in self.sessions.take_changes() {
            rows.insert([CLIENTS, &key.to_be_bytes()].concat(), Some(value));
        }
        rows.extend([applied_row(&self.applied)]);
        self.database.write(rows)
    }

    fn apply_entry(
        &mut self,
        node: &mut RawNode<DiskStorage>,
        entry: &Entry,
        rows: &mut Rows,
    ) -> Result<Option<Outcome>> {
        // All nodes ignore an invalid change.
        let members = entry.payload.as_conf_change().and_then(|change| node.apply_conf_change(&change).ok());
        let members = members.unwrap_or_else(|| std::mem::take(&mut self.applied.conf_state));
        self.applied = SnapshotMetadata::of_state(entry.index, members);
        let Some(data) = entry.data() else { return Ok(None) };
        let mut transaction = Transaction { database: &self.database, rows };
        self.sessions.try_apply(entry.index, data, |command| execute(command, &mut transaction)).map(Some)
    }

    /// Reads a row of the service.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.database.get(&[DATA, key].concat())
    }

    /// Compacts the log if this number of entries was applied since the last attempt.
    pub fn checkpoint(&mut self, node: &mut RawNode<DiskStorage>, every: u64) -> Result<()> {
        if self.applied.index.since(self.last_checkpoint) >= every {
            self.last_checkpoint = self.applied.index;
            self.database.sync()?;
            // It declines while a follower needs a snapshot. The next attempt makes up for that.
            DiskStorage::checkpoint(node, self.applied.clone())?;
        }
        Ok(())
    }
}

fn applied_row(applied: &SnapshotMetadata) -> (Vec<u8>, Option<Vec<u8>>) {
    let mut value = BytesMut::new();
    wire::encode_snapshot(&Snapshot { metadata: applied.clone(), ..Snapshot::default() }, &mut value);
    (APPLIED.to_vec(), Some(value.into()))
}

pub fn load_sessions(database: &impl Database) -> Result<Sessions> {
    let mut records = Vec::new();
    for (key, value) in database.scan(CLIENTS)? {
        records.push(Record { key: u32::from_be_bytes(key[CLIENTS.len()..].try_into()?), value });
    }
    Ok(Sessions::from_records(records)?)
}

/// The service's rows, with the changes that aren't stored yet. No key can reach the other rows.
struct Transaction<'a, D> {
    database: &'a D,
    rows: &'a mut Rows,
}

impl<D: Database> Transaction<'_, D> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let key = [DATA, key].concat();
        self.rows.get(&key).cloned().map_or_else(|| self.database.get(&key), Ok)
    }

    fn set(&mut self, key: &[u8], value: Option<Vec<u8>>) {
        self.rows.insert([DATA, key].concat(), value);
    }
}

/// Your service. This one appends each command to a row, and returns the row's length. An error stops the
/// node, so answer an invalid command with an output.
fn execute(command: &[u8], transaction: &mut Transaction<'_, impl Database>) -> Result<Vec<u8>> {
    let text = [&transaction.get(b"text")?.unwrap_or_default(), command].concat();
    let output = text.len().to_string().into_bytes();
    transaction.set(b"text", Some(text));
    Ok(output)
}
