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
//! Once the clock of the leases has ticked or there are settings, the version is 5, and these records follow
//! the leases.
//!
//! ```text
//! 'o' command                                    a setting, as the command that makes it
//! 't' u64 ticks, u64 microseconds                the clock
//! 'd' i64 lease, u64 microseconds                the time at which a lease ends
//! 'n' i64 lease, u64 index                       a lease whose time hasn't begun
//! ```
//!
//! Versions 1 and 2 can also have addresses of nodes: 'p' u64 id, address.
//!
//! Numbers are little-endian. Byte strings start with their length as a `u32`. The file that contains the
//! stream adds the checksums ([`raft_host::disk::snapshot`]).

use std::fmt;
use std::io::{self, Read, Write};
use std::sync::Arc;

use bytes::Bytes;
use raft_etcd::Keys;
use raft_proto::Index;
use tokio::sync::watch;

use super::deadlines::Deadline;
use super::history::{History, Numbered};
use super::revisions::{Lease, Revisions};
use super::sessions::{Last, Sessions};
use super::settings::Settings;
use super::store::{Record, Revised, Store};
use super::{Machine, Outcome, Versioned};
use crate::command::settings::Setting;
use crate::command::{ClientId, MAX_CLIENT_ID, MAX_KEY, MAX_VALUE};

const MAGIC: &[u8; 8] = b"RKVSTATE";
const VERSION: u8 = 3;
const WITH_REVISIONS: u8 = 4;
const WITH_DEADLINES: u8 = 5;
const FIRST_VERSION: u8 = 1;
const SESSION: u8 = b's';
const KEY: u8 = b'k';
const ADDRESS: u8 = b'p';
const REVISIONS: u8 = b'r';
const LEASE: u8 = b'l';
const SETTING: u8 = b'o';
const CLOCK: u8 = b't';
const DEADLINE: u8 = b'd';
const PENDING: u8 = b'n';
const REVISED_KEY: u8 = b'v';
const CHANGE: u8 = b'c';
const ABSENT_KEY: u8 = b'a';
const END: u8 = b'e';

/// The state machine at the time of [`Machine::freeze`]. Any thread can write it while the machine continues.
#[derive(Debug)]
pub struct Frozen {
    applied: Index,
    pub(super) map: Store,
    sessions: Sessions,
    revision: i64,
    compacted: i64,
    /// The id and the duration of each lease.
    leases: Vec<(i64, i64)>,
    /// The number of ticks, and their time.
    clock: [u64; 2],
    deadlines: Vec<(Deadline, i64)>,
    changes: History,
    settings: Arc<Settings>,
}

/// The reason why a stream can't be restored.
#[derive(Debug)]
#[non_exhaustive]
pub enum RestoreError {
    /// The stream can't be read, or a checksum is wrong.
    Io(io::Error),
    /// The stream doesn't contain a state machine.
    NotAMachine,
    /// The stream has a version that this program doesn't support.
    UnknownVersion(u8),
    /// A record of this kind is invalid.
    BadRecord(&'static str),
    /// The counts at the end don't match the records.
    WrongCounts,
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RestoreError::Io(error) => write!(f, "the snapshot can't be read: {error}"),
            RestoreError::NotAMachine => f.write_str("the snapshot doesn't contain a key-value map"),
            RestoreError::UnknownVersion(v) => {
                write!(
                    f,
                    "the snapshot's content has version {v}, but this program supports only {WITH_DEADLINES}"
                )
            }
            RestoreError::BadRecord(what) => write!(f, "the snapshot contains an invalid record: {what}"),
            RestoreError::WrongCounts => f.write_str("the snapshot's number of records is wrong"),
        }
    }
}

impl std::error::Error for RestoreError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            RestoreError::Io(error) => Some(error),
            _ => None,
        }
    }
}

impl From<io::Error> for RestoreError {
    fn from(error: io::Error) -> RestoreError {
        RestoreError::Io(error)
    }
}

impl Machine {
    /// Returns the current state for a snapshot. Shares the map and copies the sessions. This takes
    /// microseconds for any number of keys, and about a millisecond for ten thousand sessions.
    pub fn freeze(&mut self) -> Frozen {
        let revisions = &self.revisions;
        Frozen {
            applied: self.applied,
            map: self.store.clone(),
            sessions: self.sessions.clone(),
            revision: revisions.current,
            compacted: revisions.compacted,
            leases: revisions.leases.iter().map(|(id, lease)| (*id, lease.ttl)).collect(),
            clock: [revisions.deadlines.ticks, revisions.deadlines.now],
            deadlines: revisions.deadlines.iter().collect(),
            changes: revisions.history.clone(),
            settings: revisions.settings.clone(),
        }
    }

    /// Restores a state machine from the stream of [`Frozen::write_to`].
    ///
    /// # Errors
    /// Returns an error if the stream can't be read or is invalid.
    pub fn restore(mut from: impl Read) -> Result<Machine, RestoreError> {
        let from = &mut from;
        if read_array::<8>(from)? != *MAGIC {
            return Err(RestoreError::NotAMachine);
        }
        match read_u8(from)? {
            FIRST_VERSION..=WITH_DEADLINES => {}
            other => return Err(RestoreError::UnknownVersion(other)),
        }
        let applied = Index::new(read_u64(from)?);
        let mut sessions = Sessions::default();
        let mut revisions = Revisions::default();
        let mut map = Store::default();
        loop {
            match read_u8(from)? {
                SESSION => {
                    let (client, last) = read_session(from)?;
                    if last.used > applied || !sessions.restore(client, last) {
                        return Err(RestoreError::BadRecord("session"));
                    }
                }
                kind @ (KEY | REVISED_KEY) => {
                    let (key, record) = read_key(from, kind)?;
                    let attached = revisions.attach(&key, &record);
                    if !attached || record.versioned.modified > applied || !map.push(key, record) {
                        return Err(RestoreError::BadRecord("key"));
                    }
                }
                REVISIONS => [revisions.current, revisions.compacted] = [read_i64(from)?, read_i64(from)?],
                LEASE => {
                    let (id, ttl) = (read_i64(from)?, read_i64(from)?);
                    revisions.leases.insert(id, Lease { ttl, ..Lease::default() });
                }
                SETTING => {
                    let setting = Setting::decode(&read_bytes(from, MAX_KEY)?).and_then(Result::ok);
                    let setting = setting.ok_or(RestoreError::BadRecord("setting"))?;
                    Arc::make_mut(&mut revisions.settings).change(setting);
                }
                CLOCK => {
                    [revisions.deadlines.ticks, revisions.deadlines.now] = [read_u64(from)?, read_u64(from)?]
                }
                kind @ (DEADLINE | PENDING) => {
                    let (lease, number) = (read_i64(from)?, read_u64(from)?);
                    if !revisions.leases.contains_key(&lease) {
                        return Err(RestoreError::BadRecord("deadline"));
                    }
                    let deadline = if kind == DEADLINE {
                        Deadline::At(number)
                    } else {
                        Deadline::Pending(Index::new(number))
                    };
                    revisions.deadlines.set(lease, deadline);
                }
                CHANGE => {
                    let revision = read_i64(from)?;
                    let (key, before) = match read_u8(from)? {
                        ABSENT_KEY => (read_bytes(from, MAX_KEY)?, None),
                        kind => read_key(from, kind).map(|(key, record)| (key, Some(record)))?,
                    };
                    // Most changed keys still exist, and share their memory.
                    let known = map.get(&key).map(|(known, _)| known.clone());
                    let exists = known.is_some();
                    revisions.history.push(revision, known.unwrap_or(key), before, exists);
                }
                // Today, raft-host keeps them.
                ADDRESS => drop((read_u64(from)?, read_bytes(from, MAX_KEY)?)),
                END => {
                    let counts = [read_u64(from)?, read_u64(from)?];
                    if counts != [count(sessions.len()), count(map.len())] || from.read(&mut [0])? != 0 {
                        return Err(RestoreError::WrongCounts);
                    }
                    revisions.history.link();
                    let news = watch::Sender::new(revisions.current);
                    return Ok(Machine { applied, store: map, sessions, revisions, news });
                }
                _ => return Err(RestoreError::BadRecord("unknown kind")),
            }
        }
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
        let is_latest = ticks > 0 || *self.settings != Settings::default();
        to.write_all(&[if is_latest { WITH_DEADLINES } else { earlier }])?;
        write_u64(to, self.applied.get())?;
        for (client, last) in self.sessions.iter() {
            to.write_all(&[SESSION])?;
            write_bytes(to, client.as_bytes())?;
            write_u64(to, last.serial)?;
            write_u64(to, last.used.get())?;
            write_outcome(to, &last.outcome)?;
        }
        if counts_revisions {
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
        to.write_all(&[END])?;
        write_u64(to, count(self.sessions.len()))?;
        write_u64(to, count(self.map.len()))
    }
}

const DONE: u8 = 0;
const SWAPPED: u8 = 1;
const NOT_SWAPPED_ABSENT: u8 = 2;
const NOT_SWAPPED: u8 = 3;
const DELETED: u8 = 4;
const DELETED_NOTHING: u8 = 5;

fn write_outcome(to: &mut impl Write, outcome: &Outcome) -> io::Result<()> {
    let tag = match outcome {
        Outcome::Done => DONE,
        Outcome::Swapped => SWAPPED,
        Outcome::NotSwapped { current: None } => NOT_SWAPPED_ABSENT,
        Outcome::NotSwapped { current: Some(_) } => NOT_SWAPPED,
        Outcome::Deleted { existed: true } => DELETED,
        Outcome::Deleted { existed: false } => DELETED_NOTHING,
        // Refused requests aren't recorded.
        Outcome::StaleSerial | Outcome::Malformed | Outcome::AlreadyApplied => {
            return Err(io::Error::other("a session can't have this outcome"));
        }
    };
    to.write_all(&[tag])?;
    match outcome {
        Outcome::NotSwapped { current: Some(value) } => write_bytes(to, value),
        _ => Ok(()),
    }
}

fn read_outcome(from: &mut impl Read) -> Result<Outcome, RestoreError> {
    Ok(match read_u8(from)? {
        DONE => Outcome::Done,
        SWAPPED => Outcome::Swapped,
        NOT_SWAPPED_ABSENT => Outcome::NotSwapped { current: None },
        NOT_SWAPPED => Outcome::NotSwapped { current: Some(read_bytes(from, MAX_VALUE)?) },
        DELETED => Outcome::Deleted { existed: true },
        DELETED_NOTHING => Outcome::Deleted { existed: false },
        _ => return Err(RestoreError::BadRecord("outcome")),
    })
}

fn read_session(from: &mut impl Read) -> Result<(ClientId, Last), RestoreError> {
    let client =
        ClientId::new(read_bytes(from, MAX_CLIENT_ID)?).map_err(|_| RestoreError::BadRecord("client id"))?;
    let (serial, used) = (read_u64(from)?, Index::new(read_u64(from)?));
    Ok((client, Last { serial, used, outcome: read_outcome(from)? }))
}

fn write_key(to: &mut impl Write, key: &[u8], record: &Record) -> io::Result<()> {
    if record.is_revised() {
        let Revised { created, modified, version, lease } = record.revised();
        to.write_all(&[REVISED_KEY])?;
        write_i64s(to, [created, modified, version, lease])?;
    } else {
        to.write_all(&[KEY])?;
    }
    write_bytes(to, key)?;
    write_bytes(to, &record.versioned.value)?;
    write_u64(to, record.versioned.modified.get())
}

/// Reads the rest of a record of [`write_key`].
fn read_key(from: &mut impl Read, kind: u8) -> Result<(Bytes, Record), RestoreError> {
    let revised = match kind {
        KEY => None,
        REVISED_KEY => Some(Revised {
            created: read_i64(from)?,
            modified: read_i64(from)?,
            version: read_i64(from)?,
            lease: read_i64(from)?,
        }),
        _ => return Err(RestoreError::BadRecord("unknown kind of key")),
    };
    let (key, value) = (read_bytes(from, MAX_KEY)?, read_bytes(from, MAX_VALUE)?);
    let versioned = Versioned { value, modified: Index::new(read_u64(from)?) };
    Ok((key, Record::new(versioned, revised)))
}

fn count(n: usize) -> u64 {
    u64::try_from(n).unwrap_or(u64::MAX)
}

fn write_u64(to: &mut impl Write, n: u64) -> io::Result<()> {
    to.write_all(&n.to_le_bytes())
}

fn write_i64s<const N: usize>(to: &mut impl Write, numbers: [i64; N]) -> io::Result<()> {
    numbers.iter().try_for_each(|n| to.write_all(&n.to_le_bytes()))
}

fn write_bytes(to: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    let len = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    to.write_all(&len.to_le_bytes())?;
    to.write_all(bytes)
}

fn read_array<const N: usize>(from: &mut impl Read) -> Result<[u8; N], RestoreError> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn read_u8(from: &mut impl Read) -> Result<u8, RestoreError> {
    read_array::<1>(from).map(|[byte]| byte)
}

fn read_u64(from: &mut impl Read) -> Result<u64, RestoreError> {
    read_array(from).map(u64::from_le_bytes)
}

fn read_i64(from: &mut impl Read) -> Result<i64, RestoreError> {
    read_array(from).map(i64::from_le_bytes)
}

fn read_bytes(from: &mut impl Read, limit: usize) -> Result<Bytes, RestoreError> {
    let len = u32::from_le_bytes(read_array(from)?);
    let len = usize::try_from(len).unwrap_or(usize::MAX);
    if len > limit {
        return Err(RestoreError::BadRecord("length above the limit"));
    }
    let mut bytes = vec![0; len];
    from.read_exact(&mut bytes)?;
    Ok(Bytes::from(bytes))
}
