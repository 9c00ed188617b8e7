//! The single records of a [snapshot](super).

use std::fmt;
use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::Bytes;
use raft_proto::Index;

use crate::command::import::Begin;
use crate::command::settings::Setting;
use crate::command::{ClientId, MAX_CLIENT_ID, MAX_KEY, MAX_VALUE, Stamp};
use crate::machine::claims::Writers;
use crate::machine::deadlines::Deadline;
use crate::machine::import::Skipped;
use crate::machine::sessions::Last;
use crate::machine::staged::Staged;
use crate::machine::store::{Record, Revised, Versioned};
use crate::outcome::Outcome;

pub(super) const MAGIC: &[u8; 8] = b"RKVSTATE";
pub(super) const VERSION: u8 = 3;
pub(super) const WITH_REVISIONS: u8 = 4;
pub(super) const WITH_DEADLINES: u8 = 5;
pub(super) const WITH_CLAIMS: u8 = 6;
pub(super) const WITH_STAMPS: u8 = 7;
const FIRST_VERSION: u8 = 1;
pub(super) const SESSION: u8 = b's';
pub(super) const STAMPED_SESSION: u8 = b'T';
pub(super) const HORIZON: u8 = b'H';
pub(super) const KEY: u8 = b'k';
const ADDRESS: u8 = b'p';
pub(super) const REVISIONS: u8 = b'r';
pub(super) const LEASE: u8 = b'l';
pub(super) const SETTING: u8 = b'o';
pub(super) const CLOCK: u8 = b't';
pub(super) const DEADLINE: u8 = b'd';
pub(super) const PENDING: u8 = b'n';
pub(super) const REVISED_KEY: u8 = b'v';
pub(super) const CHANGE: u8 = b'c';
pub(super) const ABSENT_KEY: u8 = b'a';
pub(super) const IDENTITY: u8 = b'u';
pub(super) const SHORTENED: u8 = b'f';
pub(super) const FINISHED: u8 = b'F';
pub(super) const IMPORT: u8 = b'I';
pub(super) const STAGED_CHUNK: u8 = b'C';
pub(super) const STAGED_LEASE: u8 = b'L';
pub(super) const STAGED_KEY: u8 = b'K';
pub(super) const SKIPPED: u8 = b'S';
pub(super) const EPOCH: u8 = b'E';
pub(super) const WRITERS: u8 = b'W';
pub(super) const END: u8 = b'e';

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
                    "the snapshot's content has version {v}, but this program supports only {WITH_STAMPS}"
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

/// A decoded record.
pub(super) enum Parsed {
    Session(ClientId, Last),
    Horizon(Index),
    Key(Bytes, Record),
    Revisions {
        current: i64,
        compacted: i64,
    },
    Lease {
        id: i64,
        ttl: i64,
    },
    Setting(Setting),
    Clock {
        ticks: u64,
        now: u64,
    },
    Deadline(i64, Deadline),
    Shortened {
        lease: i64,
        seconds: i64,
    },
    Identity,
    Change {
        revision: i64,
        key: Bytes,
        before: Option<Record>,
    },
    Finished {
        id: u64,
        revision: i64,
    },
    Import(Staged),
    StagedChunk(u64),
    StagedLease(i64, [i64; 2]),
    StagedKey(Bytes, Record),
    Skipped(Skipped),
    Epoch(u64),
    Writers(Bytes, Writers),
    /// The address of a node. Today, raft-host keeps them.
    Address,
    /// The numbers of sessions and of keys.
    End([u64; 2]),
}

/// Reads the beginning of a stream. Returns the last applied index.
pub(super) fn read_start(from: &mut impl Read) -> Result<Index, RestoreError> {
    if read_array::<8>(from)? != *MAGIC {
        return Err(RestoreError::NotAMachine);
    }
    match read_u8(from)? {
        FIRST_VERSION..=WITH_STAMPS => Ok(Index::new(read_u64(from)?)),
        other => Err(RestoreError::UnknownVersion(other)),
    }
}

/// Reads the next record.
pub(super) fn read_record(from: &mut impl Read) -> Result<Parsed, RestoreError> {
    Ok(match read_u8(from)? {
        SESSION => read_session(from, None)?,
        STAMPED_SESSION => {
            let stamp = Stamp { since: Index::new(read_u64(from)?), fingerprint: read_u64(from)? };
            read_session(from, Some(stamp))?
        }
        HORIZON => Parsed::Horizon(Index::new(read_u64(from)?)),
        kind @ (KEY | REVISED_KEY) => read_key(from, kind).map(|(key, record)| Parsed::Key(key, record))?,
        REVISIONS => Parsed::Revisions { current: read_i64(from)?, compacted: read_i64(from)? },
        LEASE => Parsed::Lease { id: read_i64(from)?, ttl: read_i64(from)? },
        SETTING => {
            let setting = Setting::decode(&read_bytes(from, MAX_KEY)?).and_then(Result::ok);
            Parsed::Setting(setting.ok_or(RestoreError::BadRecord("setting"))?)
        }
        CLOCK => Parsed::Clock { ticks: read_u64(from)?, now: read_u64(from)? },
        DEADLINE => Parsed::Deadline(read_i64(from)?, Deadline::At(read_u64(from)?)),
        PENDING => Parsed::Deadline(read_i64(from)?, Deadline::Pending(Index::new(read_u64(from)?))),
        SHORTENED => Parsed::Shortened { lease: read_i64(from)?, seconds: read_i64(from)? },
        IDENTITY => Parsed::Identity,
        CHANGE => {
            let revision = read_i64(from)?;
            let (key, before) = match read_u8(from)? {
                ABSENT_KEY => (read_bytes(from, MAX_KEY)?, None),
                kind => read_key(from, kind).map(|(key, record)| (key, Some(record)))?,
            };
            Parsed::Change { revision, key, before }
        }
        FINISHED => Parsed::Finished { id: read_u64(from)?, revision: read_i64(from)? },
        IMPORT => Parsed::Import(Staged {
            id: read_u64(from)?,
            begin: Begin {
                size: read_u64(from)?,
                has_revisions: read_u8(from)? != 0,
                overwrite: read_u8(from)? != 0,
            },
            checksum: read_u64(from)?,
            idle: Duration::from_micros(read_u64(from)?),
            ..Staged::default()
        }),
        STAGED_CHUNK => Parsed::StagedChunk(read_u64(from)?),
        STAGED_LEASE => Parsed::StagedLease(read_i64(from)?, [read_i64(from)?, read_i64(from)?]),
        STAGED_KEY => {
            let kind = read_u8(from)?;
            read_key(from, kind).map(|(key, record)| Parsed::StagedKey(key, record))?
        }
        SKIPPED => Parsed::Skipped(Skipped { keys: read_u64(from)?, leases: read_u64(from)? }),
        EPOCH => Parsed::Epoch(read_u64(from)?),
        WRITERS => {
            let (key, created, withdrawn) = (read_bytes(from, MAX_KEY)?, read_i64(from)?, read_i64(from)?);
            let mut calls = Vec::new();
            for _ in 0..read_u64(from)? {
                calls.push([read_u64(from)?, read_u64(from)?, read_u64(from)?]);
            }
            Parsed::Writers(key, Writers { created, withdrawn, calls })
        }
        ADDRESS => read_u64(from).and_then(|_| read_bytes(from, MAX_KEY)).map(|_| Parsed::Address)?,
        END => Parsed::End([read_u64(from)?, read_u64(from)?]),
        _ => return Err(RestoreError::BadRecord("unknown kind")),
    })
}

const DONE: u8 = 0;
const SWAPPED: u8 = 1;
const NOT_SWAPPED_ABSENT: u8 = 2;
const NOT_SWAPPED: u8 = 3;
const DELETED: u8 = 4;
const DELETED_NOTHING: u8 = 5;

pub(super) fn write_outcome(to: &mut impl Write, outcome: &Outcome) -> io::Result<()> {
    let tag = match outcome {
        Outcome::Done => DONE,
        Outcome::Swapped => SWAPPED,
        Outcome::NotSwapped { current: None } => NOT_SWAPPED_ABSENT,
        Outcome::NotSwapped { current: Some(_) } => NOT_SWAPPED,
        Outcome::Deleted { existed: true } => DELETED,
        Outcome::Deleted { existed: false } => DELETED_NOTHING,
        // Refused requests aren't recorded.
        Outcome::StaleSerial
        | Outcome::ReusedSerial
        | Outcome::Forgotten
        | Outcome::Malformed
        | Outcome::AlreadyApplied => {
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

fn read_session(from: &mut impl Read, stamp: Option<Stamp>) -> Result<Parsed, RestoreError> {
    let client =
        ClientId::new(read_bytes(from, MAX_CLIENT_ID)?).map_err(|_| RestoreError::BadRecord("client id"))?;
    let (serial, used) = (read_u64(from)?, Index::new(read_u64(from)?));
    Ok(Parsed::Session(client, Last { serial, stamp, used, outcome: read_outcome(from)? }))
}

pub(super) fn write_key(to: &mut impl Write, key: &[u8], record: &Record) -> io::Result<()> {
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

pub(super) fn count(n: usize) -> u64 {
    u64::try_from(n).unwrap_or(u64::MAX)
}

pub(super) fn write_u64(to: &mut impl Write, n: u64) -> io::Result<()> {
    to.write_all(&n.to_le_bytes())
}

pub(super) fn write_i64s<const N: usize>(to: &mut impl Write, numbers: [i64; N]) -> io::Result<()> {
    numbers.iter().try_for_each(|n| to.write_all(&n.to_le_bytes()))
}

pub(super) fn write_bytes(to: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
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
