//! The commands of the replicated map, and their encoding in the log.
//!
//! The format is specific to this example: a version byte, a tag byte, then the fields. Each variable field
//! starts with its length as a little-endian `u32`. Keys and values are limited to [`MAX_KEY`] and
//! [`MAX_VALUE`] bytes. Decoding slices the received buffer instead of copying it.
//!
//! To add a command, give it a new tag and raise [`KNOWN`] by one. While a cluster is updated node by node, a
//! node that isn't updated stops at an unknown tag. So propose the command only if
//! [`Host::command_version`](raft_host::Host::command_version) has reached the new number, and refuse the
//! client's request until then. Until such a command is applied, snapshots must keep their earlier version,
//! too.

pub mod claims;
pub mod etcd;
pub mod import;
pub mod leases;
pub mod settings;
#[cfg(test)]
mod tests;

use std::fmt;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_proto::Index;

/// The maximum length of a key, in bytes.
pub const MAX_KEY: usize = 16 << 10;
/// The maximum length of a value, in bytes.
pub const MAX_VALUE: usize = 8 << 20;
/// The maximum length of a [`ClientId`], in bytes.
pub const MAX_CLIENT_ID: usize = 64;

/// The latest version of commands that this program knows: see
/// [`StateMachine::COMMAND_VERSION`](raft_host::StateMachine::COMMAND_VERSION).
pub const KNOWN: u32 = Stamp::SINCE;

/// The version of the encoding. A node that knows only an earlier one stops at every command.
const VERSION: u8 = 1;
const PUT: u8 = 1;
const DELETE: u8 = 2;
const COMPARE_AND_SET: u8 = 3;
/// A write of etcd's protocol follows: see [`etcd`].
const ETCD: u8 = 4;
/// A transaction of etcd's protocol follows, which is undone if its response is too large.
const ETCD_MEASURED: u8 = 5;
/// Commands about leases: see [`leases`].
const RENEW: u8 = 6;
const TICK: u8 = 7;
/// A measured transaction follows, which is refused if its work is too large. Or an `Enable` follows, from
/// which on clients see the cluster's random identity.
const ETCD_BOUNDED: u8 = 8;
/// A change of the settings follows: see [`settings`].
const SETTING: u8 = 9;
/// A step of an import follows, with the first rules, which stored logs have: see [`import`].
const IMPORT: u8 = 10;
/// A step of an import follows. Overwriting takes no lock from its holder, and the import may exceed the
/// store's limit by [`import::MAX_LENGTH`], as the last write to a full store may have.
const IMPORT_LOCK_SAFE: u8 = 11;
/// A claim to the key of a lock follows: see [`claims`].
const CLAIM: u8 = 12;
/// Tag flag: a session follows the tag.
const WITH_SESSION: u8 = 0x80;
/// Tag flag: a stamp follows the session.
const WITH_STAMP: u8 = 0x40;

/// A client's id: 1 to [`MAX_CLIENT_ID`] bytes that the client chooses. It must be unique.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(Bytes);

impl ClientId {
    /// Creates a client id.
    ///
    /// # Errors
    /// Returns [`CommandError::ClientIdLength`] if `id` is empty or too long.
    pub fn new(id: impl Into<Bytes>) -> Result<ClientId, CommandError> {
        let id = id.into();
        match id.len() {
            1..=MAX_CLIENT_ID => Ok(ClientId(id)),
            len => Err(CommandError::ClientIdLength(len)),
        }
    }

    /// Returns the id's bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns a copy that doesn't share the original's buffer.
    pub(crate) fn detached(&self) -> ClientId {
        ClientId(Bytes::copy_from_slice(&self.0))
    }
}

/// Identifies a request, so that a client can retry it safely: the state machine applies each serial number
/// of a client once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Session {
    /// The client.
    pub client: ClientId,
    /// The serial number of the request, higher than all that the client used before. A client has one
    /// request in flight at a time.
    pub serial: u64,
    /// Tells a retry from another request with this serial number. Commands before [`Stamp::SINCE`] have
    /// none.
    pub stamp: Option<Stamp>,
}

/// The age and the content of a request, which are the same in each retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Stamp {
    /// An index that was committed before the request was first sent.
    pub since: Index,
    /// A hash of the client's request. The commands of its retries can differ.
    pub fingerprint: u64,
}

impl Stamp {
    /// The version of commands from which a session may have a stamp.
    pub const SINCE: u32 = 6;
}

/// A change to the map.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    /// Sets the key to the value.
    Put {
        /// The key: any bytes, at most [`MAX_KEY`].
        key: Bytes,
        /// The value: any bytes, at most [`MAX_VALUE`].
        value: Bytes,
    },
    /// Removes the key.
    Delete {
        /// The key.
        key: Bytes,
    },
    /// Sets the key to `new` if its value is `expected`. `None` means that the key is absent, before or
    /// after.
    CompareAndSet {
        /// The key.
        key: Bytes,
        /// The value that the key must have now.
        expected: Option<Bytes>,
        /// The value to set.
        new: Option<Bytes>,
    },
}

/// A command as stored in the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Command {
    /// The session, if the client wants its retries to be recognised.
    pub session: Option<Session>,
    /// The change to make.
    pub operation: Operation,
}

/// An invalid command or client id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommandError {
    /// The encoded command is incomplete.
    Truncated,
    /// This many bytes follow the command.
    TrailingBytes(usize),
    /// The command has an encoding version that this program doesn't support.
    UnknownVersion(u8),
    /// The tag doesn't stand for an operation.
    UnknownTag(u8),
    /// A flag is neither 0 nor 1.
    BadFlag(u8),
    /// The key is longer than [`MAX_KEY`].
    KeyTooLong(usize),
    /// The value is longer than [`MAX_VALUE`].
    ValueTooLong(usize),
    /// The client id is empty or longer than [`MAX_CLIENT_ID`].
    ClientIdLength(usize),
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CommandError::Truncated => f.write_str("the command is truncated"),
            CommandError::TrailingBytes(n) => write!(f, "{n} bytes follow the command"),
            CommandError::UnknownVersion(v) => {
                write!(f, "unsupported command version {v} (expected {VERSION})")
            }
            CommandError::UnknownTag(tag) => write!(f, "unknown operation tag {tag}"),
            CommandError::BadFlag(flag) => write!(f, "invalid flag {flag} (expected 0 or 1)"),
            CommandError::KeyTooLong(len) => write!(f, "a key of {len} bytes is too long (limit {MAX_KEY})"),
            CommandError::ValueTooLong(len) => {
                write!(f, "a value of {len} bytes is too long (limit {MAX_VALUE})")
            }
            CommandError::ClientIdLength(len) => {
                write!(f, "a client id of {len} bytes (must have 1 to {MAX_CLIENT_ID})")
            }
        }
    }
}

impl std::error::Error for CommandError {}

impl Operation {
    /// Returns the key that the operation changes.
    pub fn key(&self) -> &Bytes {
        match self {
            Operation::Put { key, .. } | Operation::Delete { key } | Operation::CompareAndSet { key, .. } => {
                key
            }
        }
    }

    fn values(&self) -> [Option<&Bytes>; 2] {
        match self {
            Operation::Put { value, .. } => [Some(value), None],
            Operation::Delete { .. } => [None, None],
            Operation::CompareAndSet { expected, new, .. } => [expected.as_ref(), new.as_ref()],
        }
    }
}

impl Command {
    /// Creates a command without a session.
    pub fn new(operation: Operation) -> Command {
        Command { session: None, operation }
    }

    /// Checks the command against the size limits.
    ///
    /// # Errors
    /// Returns an error for the first limit that is exceeded.
    pub fn validate(&self) -> Result<(), CommandError> {
        let key = self.operation.key().len();
        if key > MAX_KEY {
            return Err(CommandError::KeyTooLong(key));
        }
        match self.operation.values().into_iter().flatten().find(|value| value.len() > MAX_VALUE) {
            Some(value) => Err(CommandError::ValueTooLong(value.len())),
            None => Ok(()),
        }
    }

    /// Encodes the command.
    ///
    /// # Errors
    /// Returns an error if the command exceeds a size limit.
    pub fn encode(&self) -> Result<Bytes, CommandError> {
        self.validate()?;
        let values: usize = self.operation.values().into_iter().flatten().map(Bytes::len).sum();
        let mut out = BytesMut::with_capacity(values + self.operation.key().len() + MAX_CLIENT_ID + 48);
        out.put_u8(VERSION);
        let tag = match self.operation {
            Operation::Put { .. } => PUT,
            Operation::Delete { .. } => DELETE,
            Operation::CompareAndSet { .. } => COMPARE_AND_SET,
        };
        if let Some(Session { client, serial, stamp }) = &self.session {
            out.put_u8(tag | WITH_SESSION | stamp.map_or(0, |_| WITH_STAMP));
            put_bytes(&mut out, client.as_bytes());
            out.put_u64_le(*serial);
            if let Some(stamp) = stamp {
                out.put_u64_le(stamp.since.get());
                out.put_u64_le(stamp.fingerprint);
            }
        } else {
            out.put_u8(tag);
        }
        put_bytes(&mut out, self.operation.key());
        match &self.operation {
            Operation::Put { value, .. } => put_bytes(&mut out, value),
            Operation::Delete { .. } => {}
            Operation::CompareAndSet { expected, new, .. } => {
                put_option(&mut out, expected.as_deref());
                put_option(&mut out, new.as_deref());
            }
        }
        Ok(out.freeze())
    }

    /// Decodes a command. Its keys and values are slices of `bytes`.
    ///
    /// # Errors
    /// Returns an error if `bytes` isn't a valid command.
    pub fn decode(mut bytes: Bytes) -> Result<Command, CommandError> {
        let from = &mut bytes;
        let version = get_u8(from)?;
        if version != VERSION {
            return Err(CommandError::UnknownVersion(version));
        }
        let tag = get_u8(from)?;
        let flags = if tag & WITH_SESSION == 0 { 0 } else { tag & (WITH_SESSION | WITH_STAMP) };
        let session = (flags != 0).then(|| get_session(from, flags & WITH_STAMP != 0)).transpose()?;
        let key = |from: &mut Bytes| get_bytes(from, MAX_KEY, CommandError::KeyTooLong);
        let operation = match tag & !flags {
            PUT => Operation::Put { key: key(from)?, value: get_value(from)? },
            DELETE => Operation::Delete { key: key(from)? },
            COMPARE_AND_SET => Operation::CompareAndSet {
                key: key(from)?,
                expected: get_option(from)?,
                new: get_option(from)?,
            },
            _ => return Err(CommandError::UnknownTag(tag)),
        };
        if from.is_empty() {
            Ok(Command { session, operation })
        } else {
            Err(CommandError::TrailingBytes(from.len()))
        }
    }
}

fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    // The size limits, far below 4 GiB, were checked before.
    out.put_u32_le(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
    out.put_slice(bytes);
}

fn put_option(out: &mut BytesMut, bytes: Option<&[u8]>) {
    out.put_u8(u8::from(bytes.is_some()));
    if let Some(bytes) = bytes {
        put_bytes(out, bytes);
    }
}

fn get_u8(from: &mut Bytes) -> Result<u8, CommandError> {
    from.try_get_u8().map_err(|_| CommandError::Truncated)
}

fn get_bytes(
    from: &mut Bytes,
    limit: usize,
    too_long: fn(usize) -> CommandError,
) -> Result<Bytes, CommandError> {
    let len = from.try_get_u32_le().map_err(|_| CommandError::Truncated)?;
    let len = usize::try_from(len).unwrap_or(usize::MAX);
    if len > limit {
        return Err(too_long(len));
    }
    if len > from.len() {
        return Err(CommandError::Truncated);
    }
    Ok(from.split_to(len))
}

fn get_value(from: &mut Bytes) -> Result<Bytes, CommandError> {
    get_bytes(from, MAX_VALUE, CommandError::ValueTooLong)
}

fn get_option(from: &mut Bytes) -> Result<Option<Bytes>, CommandError> {
    match get_u8(from)? {
        0 => Ok(None),
        1 => get_value(from).map(Some),
        flag => Err(CommandError::BadFlag(flag)),
    }
}

fn get_session(from: &mut Bytes, has_stamp: bool) -> Result<Session, CommandError> {
    let client = get_bytes(from, MAX_CLIENT_ID, CommandError::ClientIdLength)?;
    let client = ClientId::new(client)?;
    let mut number = || from.try_get_u64_le().map_err(|_| CommandError::Truncated);
    let serial = number()?;
    let stamp =
        if has_stamp { Some(Stamp { since: number()?.into(), fingerprint: number()? }) } else { None };
    Ok(Session { client, serial, stamp })
}
