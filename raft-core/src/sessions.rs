//! Lets a write take effect once, however often its client retries it (thesis §6.3). Requires the feature
//! `sessions`.
//!
//! A client gives each write a [`RequestId`], which you [wrap](RequestId::wrap) around the command before you
//! propose it. Your state machine passes each committed command to a [`Sessions`] table. The table is a part
//! of your replicated state, so store and restore it with the rest.
//!
//! ```
//! use raft_core::Index;
//! use raft_core::sessions::{Outcome, RequestId, Sessions};
//!
//! // The client has learned from any node that index 4 is committed.
//! let id = RequestId { client: 7, serial: 1, since: Index::new(4) };
//! let data = id.wrap(b"+1");
//!
//! // The write and its retry are both committed.
//! let (mut sessions, mut count) = (Sessions::default(), 0);
//! let mut apply = |index| {
//!     sessions.apply(Index::new(index), &data, |_command| {
//!         count += 1;
//!         vec![count]
//!     })
//! };
//! assert_eq!(apply(5), Outcome::Applied(vec![1]));
//! assert_eq!(apply(6), Outcome::Repeated(vec![1]));
//! ```
//!
//! # Limits
//!
//! The table remembers the last write of [65,536 clients](RequestId::wrap_with_clients), and forgets the
//! client whose last write is oldest. It keeps 32 MiB of outputs for each 65,536 clients or part of that, and
//! drops the oldest. Either way, a late retry [expires](Expiry), and is never applied again. Expiry depends
//! on no clock, so all nodes agree on it.

// Numbers are big-endian. Until the first stamped command, a table has no extent and no digests, as in stored
// data of the first releases.
//
// client      client (8 bytes), serial (8), index (8), flags (1), the digest (8) if 2, the output if 1
// extent      the number of clients (4), the horizon (8)

#[doc(hidden)]
pub mod envelope;
mod outcome;
#[cfg(test)]
mod tests;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::convert::Infallible;
use core::fmt;

use bytes::{Buf, BufMut, Bytes};
use raft_proto::Index;
use xxhash_rust::xxh3::xxh3_64;

use envelope::Envelope;
pub use envelope::{DEFAULT_CLIENTS, RequestId};
pub use outcome::{DamagedRecord, Expiry, Outcome};

const CLIENTS: usize = DEFAULT_CLIENTS as usize;
const MAX_CLIENTS: usize = 1 << 24;
/// The maximum total size of the outputs, in bytes, for each [`CLIENTS`] clients or part of that.
const OUTPUT_BYTES: usize = 32 << 20;
/// The key of the [`Extent`]'s record. It fits into a signed column.
const WINDOW_KEY: u32 = i32::MAX as u32;
/// The flags of a client's record.
const HAS_OUTPUT: u8 = 1;
const HAS_DIGEST: u8 = 2;

/// A value that a state machine stores beside its own data. It replaces an earlier record with the same key,
/// and none is ever deleted.
///
/// A [`Sessions`] table has one for each client, with keys from 1, and one with the key 2³¹ − 1 for their
/// limit.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Record {
    /// The key.
    pub key: u32,
    /// The value. Store it unchanged.
    pub value: Vec<u8>,
}

/// The extent of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Extent {
    /// The maximum number of clients. It never shrinks, because a state machine can't delete records.
    clients: usize,
    /// No forgotten client has written after this index. Zero if none is forgotten.
    horizon: Index,
}

impl Extent {
    fn record(self) -> Record {
        let mut value = (self.clients as u32).to_be_bytes().to_vec();
        value.put_u64(self.horizon.get());
        Record { key: WINDOW_KEY, value }
    }
}

/// A client's last write.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Session {
    /// The key of its record.
    key: u32,
    serial: u64,
    index: Index,
    /// The hash of the command, if it was stamped.
    digest: Option<u64>,
    output: Option<Vec<u8>>,
}

impl Session {
    fn record(&self, client: u64) -> Record {
        let output = self.output.as_deref().unwrap_or_default();
        let mut value = Vec::with_capacity(output.len().saturating_add(33));
        [client, self.serial, self.index.get()].into_iter().for_each(|number| value.put_u64(number));
        value.put_u8(self.output.as_ref().map_or(0, |_| HAS_OUTPUT) | self.digest.map_or(0, |_| HAS_DIGEST));
        self.digest.into_iter().for_each(|digest| value.put_u64(digest));
        value.put_slice(output);
        Record { key: self.key, value }
    }
}

/// The last write of each client, and its output. The default value is the table of a new cluster.
#[derive(Clone, Default)]
pub struct Sessions {
    clients: BTreeMap<u64, Session>,
    /// The clients, after the index of their last write. One entry may hold the writes of several.
    by_age: BTreeSet<(Index, u64)>,
    /// `None` until a stamped write is applied.
    window: Option<Extent>,
    output_bytes: usize,
    /// No write before this index still has its output.
    outputs_from: Index,
    /// The clients whose records have changed.
    changed: BTreeSet<u64>,
}

/// # Applying
impl Sessions {
    /// Handles the data of the committed entry at `index`. Calls `run` with the command inside, unless the
    /// write was applied before or has expired. `run` applies the command, and returns the output for its
    /// client, which may be empty.
    ///
    /// Data without a [`RequestId`] is always passed to `run`, and isn't remembered. So if clients choose the
    /// first bytes of your commands, wrap all of them.
    pub fn apply(&mut self, index: Index, data: &Bytes, run: impl FnOnce(&Bytes) -> Vec<u8>) -> Outcome {
        let Ok(outcome) = self.try_apply(index, data, |command| Ok::<_, Infallible>(run(command)));
        outcome
    }

    /// Like [`apply`](Sessions::apply), for a state machine that can fail, such as a database.
    ///
    /// # Errors
    /// Returns the error of `run`, and leaves the table unchanged. Stop the node then, because the other
    /// nodes apply the command. Return a refusal of the command itself as its output.
    pub fn try_apply<E>(
        &mut self,
        index: Index,
        data: &Bytes,
        run: impl FnOnce(&Bytes) -> Result<Vec<u8>, E>,
    ) -> Result<Outcome, E> {
        self.apply_since(index.prev(), index, data, run)
    }

    /// Like [`try_apply`](Sessions::try_apply), but takes any `since` for committed. raft-driver must decide
    /// as its earlier releases did, whose logs it applies again.
    #[doc(hidden)]
    pub fn try_apply_with_any_since<E>(
        &mut self,
        index: Index,
        data: &Bytes,
        run: impl FnOnce(&Bytes) -> Result<Vec<u8>, E>,
    ) -> Result<Outcome, E> {
        self.apply_since(Index::new(u64::MAX), index, data, run)
    }

    fn apply_since<E>(
        &mut self,
        max_since: Index,
        index: Index,
        data: &Bytes,
        run: impl FnOnce(&Bytes) -> Result<Vec<u8>, E>,
    ) -> Result<Outcome, E> {
        let Some((envelope, command)) = Envelope::open(data) else { return run(data).map(Outcome::Applied) };
        if let Some(outcome) = self.look_up(envelope, &command) {
            return Ok(outcome);
        }
        // Such a write wouldn't expire when its client is forgotten.
        if envelope.stamp.is_some_and(|stamp| stamp.since > max_since) {
            return Ok(Outcome::Expired(Expiry::SinceTooHigh));
        }
        let output = run(&command)?;
        self.note(envelope, &command, index, output.clone());
        Ok(Outcome::Applied(output))
    }

    fn window(&self) -> Extent {
        self.window.unwrap_or_else(|| {
            let oldest = self.by_age.first().filter(|_| self.clients.len() >= CLIENTS);
            Extent { clients: CLIENTS, horizon: oldest.map_or(Index::ZERO, |(index, _)| *index) }
        })
    }

    /// Returns the outcome of a write that must not be applied.
    fn look_up(&self, Envelope { id, stamp }: Envelope, command: &[u8]) -> Option<Outcome> {
        let horizon = self.window().horizon;
        Some(match self.clients.get(&id.client) {
            Some(last) if id.serial < last.serial => Outcome::Expired(Expiry::LaterWrite),
            Some(last) if id.serial == last.serial => match &last.output {
                _ if last.digest.is_some_and(|digest| digest != xxh3_64(command)) => Outcome::Reused,
                Some(output) => Outcome::Repeated(output.clone()),
                None => Outcome::Expired(Expiry::OutputDropped),
            },
            None if id.serial > 1 && !horizon.is_zero() => Outcome::Expired(Expiry::UnknownClient),
            // Even a known client may have been forgotten in between.
            _ if stamp.is_some_and(|stamp| stamp.since < horizon) => Outcome::Expired(Expiry::Forgotten),
            _ => return None,
        })
    }

    /// Notes that a new write was applied.
    fn note(&mut self, Envelope { id, stamp }: Envelope, command: &[u8], index: Index, output: Vec<u8>) {
        let mut window = self.window();
        if let Some(stamp) = stamp {
            let least = self.window.map_or(self.clients.len(), |window| window.clients);
            window.clients = (stamp.clients as usize).clamp(1, MAX_CLIENTS).max(least);
        }
        let is_full = self.clients.len() >= window.clients;
        let replaced = self.remove(id.client).or_else(|| {
            let &(last, oldest) = self.by_age.first().filter(|_| is_full)?;
            window.horizon = last;
            self.remove(oldest)
        });
        self.window = (stamp.is_some() || self.window.is_some()).then_some(window);
        let key = replaced.unwrap_or((self.clients.len() as u32).saturating_add(1));
        let digest = stamp.map(|_| xxh3_64(command));
        self.insert(id.client, Session { key, serial: id.serial, index, digest, output: Some(output) });
        self.changed.insert(id.client);
        self.drop_outputs(OUTPUT_BYTES.saturating_mul(window.clients.div_ceil(CLIENTS)));
    }

    /// Drops the oldest outputs, until the others have at most this number of bytes.
    fn drop_outputs(&mut self, limit: usize) {
        for (index, client) in self.by_age.range((self.outputs_from, 0)..) {
            self.outputs_from = *index;
            if self.output_bytes <= limit {
                break;
            }
            if let Some(output) = self.clients.get_mut(client).and_then(|session| session.output.take()) {
                self.output_bytes = self.output_bytes.saturating_sub(output.len());
                self.changed.insert(*client);
            }
        }
    }

    fn insert(&mut self, client: u64, session: Session) {
        self.output_bytes = self.output_bytes.saturating_add(session.output.as_ref().map_or(0, Vec::len));
        self.by_age.insert((session.index, client));
        self.clients.insert(client, session);
    }

    /// Forgets a client. Returns the key of its record.
    fn remove(&mut self, client: u64) -> Option<u32> {
        let session = self.clients.remove(&client)?;
        self.output_bytes = self.output_bytes.saturating_sub(session.output.map_or(0, |output| output.len()));
        self.by_age.remove(&(session.index, client));
        self.changed.remove(&client);
        Some(session.key)
    }
}

/// # Storing
impl Sessions {
    /// Returns the records that have changed since the last call. A durable state machine stores them in the
    /// transaction that has applied the commands.
    pub fn take_changes(&mut self) -> Vec<Record> {
        let window = self.window.filter(|_| !self.changed.is_empty()).map(Extent::record);
        let changed = core::mem::take(&mut self.changed).into_iter();
        changed.filter_map(|client| Some(self.clients.get(&client)?.record(client))).chain(window).collect()
    }

    /// Returns all records, for the snapshot of a state machine in memory.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        let clients = self.clients.iter().map(|(client, session)| session.record(*client));
        clients.chain(self.window.map(Extent::record))
    }

    /// Restores a table from all its records, in any order. Call it at each start, and for each snapshot that
    /// you restore.
    ///
    /// # Errors
    /// Returns [`DamagedRecord`] if a record is too short. Records have no checksum.
    pub fn from_records(records: impl IntoIterator<Item = Record>) -> Result<Sessions, DamagedRecord> {
        let mut sessions = Sessions::default();
        for Record { key, value } in records {
            sessions.restore(key, &value).ok_or(DamagedRecord { key })?;
        }
        Ok(sessions)
    }

    fn restore(&mut self, key: u32, mut value: &[u8]) -> Option<()> {
        if key == WINDOW_KEY {
            let clients = value.try_get_u32().ok()? as usize;
            self.window = Some(Extent { clients, horizon: value.try_get_u64().ok()?.into() });
            return Some(());
        }
        let mut number = || value.try_get_u64().ok();
        let (client, serial, index) = (number()?, number()?, number()?.into());
        let flags = value.try_get_u8().ok()?;
        let digest = (flags & HAS_DIGEST != 0).then(|| value.try_get_u64()).transpose().ok()?;
        let output = (flags & HAS_OUTPUT != 0).then(|| value.to_vec());
        self.insert(client, Session { key, serial, index, digest, output });
        Some(())
    }
}

/// Two tables are equal if they have the same records.
impl PartialEq for Sessions {
    fn eq(&self, other: &Sessions) -> bool {
        (&self.clients, self.window) == (&other.clients, other.window)
    }
}

impl Eq for Sessions {}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sessions").field("clients", &self.clients).field("extent", &self.window).finish()
    }
}
