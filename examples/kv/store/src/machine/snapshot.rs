//! The encoding of the state machine as a stream of records. Writing and reading it takes the memory of one
//! record.
//!
//! ```text
//! "RKVSTATE" u8 version, u64 applied
//! 's' client, u64 serial, u64 used, outcome      a session
//! 'k' key, value, u64 modified                   a key
//! 'e' u64 sessions, u64 keys                     the end
//! ```
//!
//! Once revisions are counted, the version is 4, and there are more records. Until then it is 3, so that
//! nodes without etcd's protocol can read the stream.
//!
//! ```text
//! 'r' i64 revision, i64 compacted                the revisions; before all other records of this kind
//! 'l' i64 id, i64 ttl                            a lease; before the keys
//! 'v' i64 created, i64 revision, i64 version,    a key that was written since then
//!     i64 lease, key, value, u64 modified
//! 'c' i64 revision, then 'k' or 'v', or 'a' key  a change, and the key before it ('a' if it was absent)
//! ```
//!
//! A stream with any of the following records has version 5. Its revision can be 0: counting then starts at
//! `compacted`. These records follow the leases.
//!
//! ```text
//! 'o' command                                    a setting, as the command that makes it
//! 't' u64 ticks, u64 microseconds                the clock
//! 'd' i64 lease, u64 microseconds                the time at which a lease ends
//! 'n' i64 lease, u64 index                       a lease whose time hasn't begun
//! 'f' i64 lease, i64 seconds                     an imported lease that has less than its full time left
//! 'u'                                            etcd's clients see the cluster's random identity
//! ```
//!
//! These follow the changes.
//!
//! ```text
//! 'F' u64 id, i64 revision                       the last import that has finished
//! 'I' u64 id, u64 size, u8 has revisions,        an unfinished import; before the following records
//!     u8 overwrite, u64 checksum, u64 idle microseconds
//! 'C' u64 number                                 a chunk that it has staged
//! 'L' i64 id, i64 ttl, i64 seconds left          a staged lease
//! 'K', then 'k' or 'v'                           a staged key
//! ```
//!
//! Only commands of version 5 lead to the following records. A stream with any of them has version 6.
//!
//! ```text
//! 'S' u64 keys, u64 leases                       the items that the last import has left out
//! 'E' u64 epoch                                  the lowest epoch of a new claim
//! 'W' key, i64 created, i64 withdrawn,           the calls that have claimed a key
//!     u64 count, three u64 for each call
//! ```
//!
//! Only commands of version 6 lead to the following records. A stream with them has version 7.
//!
//! ```text
//! 'H' u64 index                                  no forgotten session was used later; before the sessions
//! 'T' u64 since, u64 fingerprint, then as 's'    a session with a stamp
//! ```
//!
//! Versions 1 and 2 can also have addresses of nodes: 'p' u64 id, address.
//!
//! Numbers are little-endian. Byte strings start with their length as a `u32`. The file that contains the
//! stream adds the checksums ([`raft_host::disk::snapshot`]).

mod contents;
mod records;

use std::io::{self, Read, Write};
use std::sync::Arc;

use raft_etcd::Keys;
use raft_host::WriteSnapshot;
use raft_proto::Index;
use tokio::sync::watch;

use super::Machine;
use super::claims::Claims;
use super::deadlines::Deadline;
use super::history::{History, Numbered};
use super::import::Imports;
use super::revisions::Lease;
use super::sessions::Sessions;
use super::settings::Settings;
use super::staged::Staged;
use super::store::Store;
pub(crate) use contents::Contents;
pub use records::RestoreError;
use records::*;

/// The state machine at the time of [`Machine::freeze`]. Any thread can write it while the machine continues.
#[derive(Debug)]
pub struct Frozen {
    applied: Index,
    pub(super) map: Store,
    sessions: Sessions,
    /// The horizon of the sessions. Without one, their stamps aren't written.
    horizon: Option<Index>,
    revision: i64,
    compacted: i64,
    /// The id and the duration of each lease.
    leases: Vec<(i64, i64)>,
    /// The number of ticks, and their time.
    clock: [u64; 2],
    deadlines: Vec<(Deadline, i64)>,
    changes: History,
    /// Leases, each with the seconds of its first period.
    shortened: Vec<[i64; 2]>,
    settings: Arc<Settings>,
    shows_identity: bool,
    imports: Imports,
    claims: Claims,
}

impl Machine {
    /// Returns the current state for a snapshot. Shares the map and copies the sessions. This takes
    /// microseconds for any number of keys, and about a millisecond for ten thousand sessions.
    pub fn freeze(&mut self) -> Frozen {
        self.claims.sweep(&self.store);
        let (revisions, imports) = (&self.revisions, &self.imports);
        Frozen {
            horizon: self.sessions.horizon,
            compacted: revisions.compacted,
            clock: [revisions.deadlines.ticks, revisions.deadlines.now],
            deadlines: revisions.deadlines.iter().collect(),
            shortened: revisions.deadlines.shortened.iter().map(|(id, left)| [*id, *left]).collect(),
            settings: revisions.settings.clone(),
            shows_identity: revisions.shows_identity,
            imports: Imports { staged: imports.staged.as_ref().map(Staged::freeze), ..*imports },
            claims: self.claims.clone(),
            ..self.freeze_data()
        }
    }

    /// Returns the content of a [backup](crate::backup): a snapshot without the state that only this cluster
    /// needs. So the programs of commit c124a9a9 can read it, too.
    pub fn backup(&self) -> WriteSnapshot {
        let frozen = self.freeze_data();
        Box::new(move |to| frozen.write_to(to))
    }

    /// Returns the input of the digest: the revision, the number of leases, and the keys with their values,
    /// revisions and leases. Freezing them takes constant time.
    pub(super) fn freeze_digest(&self) -> WriteSnapshot {
        let (map, revision, leases) =
            (self.store.clone(), self.revisions.current, self.revisions.leases.len());
        Box::new(move |mut to| {
            write_i64s(&mut to, [revision])?;
            write_u64(&mut to, count(leases))?;
            map.select(Keys::ALL).try_for_each(|(key, record)| write_key(&mut to, key, record))
        })
    }

    fn freeze_data(&self) -> Frozen {
        let revisions = &self.revisions;
        Frozen {
            applied: self.applied,
            map: self.store.clone(),
            sessions: self.sessions.clone(),
            horizon: None,
            revision: revisions.current,
            compacted: if revisions.started() { revisions.compacted } else { 0 },
            leases: revisions.leases.iter().map(|(id, lease)| (*id, lease.ttl)).collect(),
            changes: revisions.history.clone(),
            clock: [0; 2],
            deadlines: Vec::new(),
            shortened: Vec::new(),
            settings: Arc::default(),
            shows_identity: false,
            imports: Imports::default(),
            claims: Claims::default(),
        }
    }

    /// Restores a state machine from the stream of [`Frozen::write_to`].
    ///
    /// # Errors
    /// Returns an error if the stream can't be read or is invalid.
    pub fn restore(mut from: impl Read) -> Result<Machine, RestoreError> {
        let mut machine = Machine { applied: read_start(&mut from)?, ..Machine::default() };
        loop {
            match read_record(&mut from)? {
                Parsed::End(counts) => {
                    let found = [count(machine.sessions.len()), count(machine.store.len())];
                    if counts != found || from.read(&mut [0])? != 0 {
                        return Err(RestoreError::WrongCounts);
                    }
                    machine.revisions.history.link();
                    machine.news = watch::Sender::new(machine.revisions.current);
                    return Ok(machine);
                }
                record => machine.adopt(record).map_err(RestoreError::BadRecord)?,
            }
        }
    }

    /// Adds a record of a snapshot. Returns its kind if it contradicts the records before it.
    fn adopt(&mut self, record: Parsed) -> Result<(), &'static str> {
        let (revisions, staged) = (&mut self.revisions, self.imports.staged.as_mut().ok_or("import"));
        match record {
            Parsed::Session(client, last) => {
                let lacks_horizon = last.stamp.is_some() && self.sessions.horizon.is_none();
                if last.used > self.applied || lacks_horizon || !self.sessions.restore(client, last) {
                    return Err("session");
                }
            }
            Parsed::Horizon(index) => self.sessions.horizon = Some(index),
            Parsed::Key(key, record) => {
                let attached = revisions.attach(&key, &record);
                if !attached || record.versioned.modified > self.applied || !self.store.push(key, record) {
                    return Err("key");
                }
            }
            Parsed::Revisions { current, compacted } => {
                [revisions.current, revisions.compacted] = [current, compacted]
            }
            Parsed::Lease { id, ttl } => drop(revisions.leases.insert(id, Lease { ttl, ..Lease::default() })),
            Parsed::Setting(setting) => Arc::make_mut(&mut revisions.settings).change(setting),
            Parsed::Clock { ticks, now } => {
                [revisions.deadlines.ticks, revisions.deadlines.now] = [ticks, now]
            }
            Parsed::Deadline(lease, _) | Parsed::Shortened { lease, .. }
                if !revisions.leases.contains_key(&lease) =>
            {
                return Err("deadline");
            }
            Parsed::Deadline(lease, deadline) => revisions.deadlines.set(lease, deadline),
            Parsed::Shortened { lease, seconds } => {
                revisions.deadlines.shortened.insert(lease, seconds);
            }
            Parsed::Identity => revisions.shows_identity = true,
            Parsed::Change { revision, key, before } => {
                // Most changed keys still exist, and share their memory.
                let known = self.store.get(&key).map(|(known, _)| known.clone());
                let exists = known.is_some();
                revisions.history.push(revision, known.unwrap_or(key), before, exists);
            }
            Parsed::Finished { id, revision } => self.imports.finished = Some((id, revision)),
            Parsed::Import(staged) => self.imports.staged = Some(staged),
            Parsed::StagedChunk(number) => drop(staged?.chunks.insert(number)),
            Parsed::StagedLease(id, times) => drop(staged?.leases.insert(id, times)),
            Parsed::StagedKey(key, record) => drop(staged?.put(&key, record)),
            Parsed::Skipped(skipped) => self.imports.skipped = skipped,
            Parsed::Epoch(epoch) => self.claims.epoch = epoch,
            Parsed::Writers(key, writers) => drop(self.claims.keys.insert(key, writers)),
            Parsed::Address | Parsed::End(_) => {}
        }
        Ok(())
    }
}

impl Frozen {
    /// Returns the last applied index.
    pub fn applied(&self) -> Index {
        self.applied
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.map.len()
    }

    /// Returns whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.map.len() == 0
    }

    /// Writes the state machine as a stream of records.
    ///
    /// # Errors
    /// Returns the writer's errors.
    pub fn write_to(&self, mut to: impl Write) -> io::Result<()> {
        let to = &mut to;
        to.write_all(MAGIC)?;
        let counts_revisions = self.revision != 0;
        let [ticks, now] = self.clock;
        let earlier = if counts_revisions { WITH_REVISIONS } else { VERSION };
        let has_deadlines = ticks > 0
            || *self.settings != Settings::default()
            || self.shows_identity
            || self.imports.staged.is_some()
            || self.imports.finished.is_some();
        let earlier = if has_deadlines { WITH_DEADLINES } else { earlier };
        let has_claims =
            self.imports.skipped.keys > 0 || self.claims.epoch > 0 || !self.claims.keys.is_empty();
        let earlier = if has_claims { WITH_CLAIMS } else { earlier };
        to.write_all(&[if self.horizon.is_some() { WITH_STAMPS } else { earlier }])?;
        write_u64(to, self.applied.get())?;
        if let Some(horizon) = self.horizon {
            to.write_all(&[HORIZON])?;
            write_u64(to, horizon.get())?;
        }
        for (client, last) in self.sessions.iter() {
            if let Some(stamp) = self.horizon.and(last.stamp) {
                to.write_all(&[STAMPED_SESSION])?;
                write_u64(to, stamp.since.get())?;
                write_u64(to, stamp.fingerprint)?;
            } else {
                to.write_all(&[SESSION])?;
            }
            write_bytes(to, client.as_bytes())?;
            write_u64(to, last.serial)?;
            write_u64(to, last.used.get())?;
            write_outcome(to, &last.outcome)?;
        }
        if counts_revisions || self.compacted != 0 {
            to.write_all(&[REVISIONS])?;
            write_i64s(to, [self.revision, self.compacted])?;
        }
        for (id, ttl) in &self.leases {
            to.write_all(&[LEASE])?;
            write_i64s(to, [*id, *ttl])?;
        }
        for setting in self.settings.changes() {
            to.write_all(&[SETTING])?;
            write_bytes(to, &setting.encode())?;
        }
        if ticks > 0 {
            to.write_all(&[CLOCK])?;
            write_u64(to, ticks)?;
            write_u64(to, now)?;
        }
        for (deadline, lease) in &self.deadlines {
            let (kind, number) = match deadline {
                Deadline::At(end) => (DEADLINE, *end),
                Deadline::Pending(index) => (PENDING, index.get()),
            };
            to.write_all(&[kind])?;
            write_i64s(to, [*lease])?;
            write_u64(to, number)?;
        }
        for shortened in &self.shortened {
            to.write_all(&[SHORTENED])?;
            write_i64s(to, *shortened)?;
        }
        if self.shows_identity {
            to.write_all(&[IDENTITY])?;
        }
        for (key, record) in self.map.select(Keys::ALL) {
            write_key(to, key, record)?;
        }
        for Numbered { revision, change, .. } in self.changes.changes(self.changes.since(i64::MIN)) {
            to.write_all(&[CHANGE])?;
            write_i64s(to, [revision])?;
            match &change.before {
                Some(before) => write_key(to, &change.key, before)?,
                None => {
                    to.write_all(&[ABSENT_KEY])?;
                    write_bytes(to, &change.key)?;
                }
            }
        }
        write_imports(to, &self.imports)?;
        write_claims(to, &self.claims)?;
        to.write_all(&[END])?;
        write_u64(to, count(self.sessions.len()))?;
        write_u64(to, count(self.map.len()))
    }
}

fn write_claims(to: &mut impl Write, claims: &Claims) -> io::Result<()> {
    if claims.epoch > 0 {
        to.write_all(&[EPOCH])?;
        write_u64(to, claims.epoch)?;
    }
    for (key, writers) in &claims.keys {
        to.write_all(&[WRITERS])?;
        write_bytes(to, key)?;
        write_i64s(to, [writers.created, writers.withdrawn])?;
        write_u64(to, count(writers.calls.len()))?;
        writers.calls.as_flattened().iter().try_for_each(|number| write_u64(to, *number))?;
    }
    Ok(())
}

fn write_imports(to: &mut impl Write, imports: &Imports) -> io::Result<()> {
    if let Some((id, revision)) = imports.finished {
        to.write_all(&[FINISHED])?;
        write_i64s(to, [id.cast_signed(), revision])?;
    }
    if imports.skipped.keys > 0 {
        to.write_all(&[SKIPPED])?;
        write_u64(to, imports.skipped.keys)?;
        write_u64(to, imports.skipped.leases)?;
    }
    let Some(Staged { id, begin, chunks, checksum, idle, store, leases, .. }) = &imports.staged else {
        return Ok(());
    };
    to.write_all(&[IMPORT])?;
    write_u64(to, *id)?;
    write_u64(to, begin.size)?;
    to.write_all(&[u8::from(begin.has_revisions), u8::from(begin.overwrite)])?;
    write_u64(to, *checksum)?;
    write_u64(to, u64::try_from(idle.as_micros()).unwrap_or(u64::MAX))?;
    for number in chunks {
        to.write_all(&[STAGED_CHUNK])?;
        write_u64(to, *number)?;
    }
    for (id, [ttl, left]) in leases {
        to.write_all(&[STAGED_LEASE])?;
        write_i64s(to, [*id, *ttl, *left])?;
    }
    for (key, record) in store.select(Keys::ALL) {
        to.write_all(&[STAGED_KEY])?;
        write_key(to, key, record)?;
    }
    Ok(())
}
