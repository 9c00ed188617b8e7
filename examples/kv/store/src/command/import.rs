//! The commands that bring keys and leases into the store, all or nothing.
//!
//! An import begins, stages its [`Item`]s in chunks, and finishes. Clients see nothing of it until then.
//! Chunks may arrive in any order, and each command may be repeated.
//!
//! ```text
//! command   version, tag, u64 id, then one of these:
//!   'b' u64 size, u8 has revisions, u8 overwrite
//!   'c' u64 number, items
//!   'f' u64 chunks, u64 checksum, i64 revision
//!   'a'
//! item      'k' i64 created, i64 modified, i64 version, i64 lease, key, value
//!           'l' i64 id, i64 ttl, i64 seconds left
//! ```

use std::time::SystemTime;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_etcd::messages::KeyValue;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{
    CommandError, IMPORT, IMPORT_LOCK_SAFE, MAX_KEY, MAX_VALUE, VERSION, get_bytes, get_u8, get_value,
    put_bytes,
};

/// The version of commands that [`Import::encode`] needs. Propose no step while
/// [`Host::command_version`](raft_host::Host::command_version) is lower.
pub const SINCE: u32 = 5;
/// The maximum length of an encoded command, in bytes.
pub const MAX_LENGTH: usize = (1 << 20) + MAX_KEY + MAX_VALUE + 128;

/// The maximum size of a chunk with several items, in bytes. By default, nginx refuses more than 1 MiB.
pub const CHUNK_BYTES: usize = 256 << 10;
/// The maximum number of items in a chunk, so that applying one delays other requests only briefly.
const CHUNK_ITEMS: usize = 4_096;
/// A clock that shows fewer microseconds since 1970 isn't set.
const EPOCH: i64 = 1_700_000_000_000_000;
/// Clients in Lua round numbers from here on.
const ROUNDED: i64 = 10_i64.pow(14);

/// Returns a revision above all that a store can have reached since it was at `revision`.
///
/// The result grows by 100,000 a second from November 2023 on, and has at most 14 digits. So it is also above
/// those of every store that began at an earlier result and averaged fewer writes. If the clock is behind
/// or after 2051, the result is a billion above `revision`. A revision that has more digits already jumps to
/// the microseconds since 1970.
pub fn far_above(revision: i64, now: SystemTime) -> i64 {
    let since = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let micros = i64::try_from(since.as_micros()).unwrap_or(0);
    let short = Some((micros - EPOCH) / 10).filter(|it| *it < ROUNDED / 10 * 9);
    let by_clock = if revision < ROUNDED { short } else { Some(micros) };
    by_clock.filter(|it| *it > revision).unwrap_or(revision.saturating_add(1_000_000_000))
}

/// A key or a lease.
#[derive(Clone, Debug, PartialEq)]
pub enum Item {
    /// A key. Its revisions and its version are 0 if it comes from a store that counted no revisions.
    Key(KeyValue),
    /// A lease.
    Lease {
        /// Its id.
        id: i64,
        /// Its full time, in seconds.
        ttl: i64,
        /// The seconds after which it ends unless it is renewed. They count from the end of the import.
        left: i64,
    },
}

impl Item {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Item::Key(kv) => {
                out.put_u8(b'k');
                for number in [kv.create_revision, kv.mod_revision, kv.version, kv.lease] {
                    out.put_i64_le(number);
                }
                put_bytes(out, &kv.key);
                put_bytes(out, &kv.value);
            }
            Item::Lease { id, ttl, left } => {
                out.put_u8(b'l');
                [*id, *ttl, *left].into_iter().for_each(|number| out.put_i64_le(number));
            }
        }
    }

    /// Decodes the items of a chunk. Their keys and values are slices of `items`.
    pub(crate) fn decode_all(mut items: Bytes) -> Result<Vec<Item>, CommandError> {
        let (from, mut all) = (&mut items, Vec::new());
        while !from.is_empty() {
            all.push(match get_u8(from)? {
                b'k' => Item::Key(KeyValue {
                    create_revision: get_i64(from)?,
                    mod_revision: get_i64(from)?,
                    version: get_i64(from)?,
                    lease: get_i64(from)?,
                    key: get_bytes(from, MAX_KEY, CommandError::KeyTooLong)?,
                    value: get_value(from)?,
                }),
                b'l' => Item::Lease { id: get_i64(from)?, ttl: get_i64(from)?, left: get_i64(from)? },
                other => return Err(CommandError::BadFlag(other)),
            });
        }
        Ok(all)
    }
}

/// The facts about an import that are known at its beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Begin {
    /// The size of the keys as it counts towards the store's limit, or 0 if it is unknown.
    pub size: u64,
    /// Whether the keys come from a store that counted revisions.
    pub has_revisions: bool,
    /// Whether the store may have keys. Those that the import lacks stay.
    pub overwrite: bool,
}

/// A step of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Begins the import, and discards any other one.
    Begin(Begin),
    /// Stages items. [`Chunker`] makes chunks.
    Chunk {
        /// The number of chunks before this one.
        number: u64,
        /// The encoded items.
        items: Bytes,
    },
    /// Makes all staged items visible at once, and compacts all history.
    Finish {
        /// The number of chunks.
        chunks: u64,
        /// The sum of their checksums.
        checksum: u64,
        /// The lowest revision at which the store may continue.
        revision: i64,
    },
    /// Discards the staged items.
    Abort,
}

/// A command of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Import {
    /// A random number that all steps of the import share.
    pub id: u64,
    /// The step to take.
    pub step: Step,
}

impl Import {
    /// Encodes the command, for the log or for a request to a server.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_slice(&[VERSION, IMPORT_LOCK_SAFE]);
        out.put_u64_le(self.id);
        match &self.step {
            Step::Begin(Begin { size, has_revisions, overwrite }) => {
                out.put_u8(b'b');
                out.put_u64_le(*size);
                out.put_slice(&[u8::from(*has_revisions), u8::from(*overwrite)]);
            }
            Step::Chunk { number, items } => {
                out.put_u8(b'c');
                out.put_u64_le(*number);
                out.put_slice(items);
            }
            Step::Finish { chunks, checksum, revision } => {
                out.put_u8(b'f');
                out.put_u64_le(*chunks);
                out.put_u64_le(*checksum);
                out.put_i64_le(*revision);
            }
            Step::Abort => out.put_u8(b'a'),
        }
        out.freeze()
    }

    /// Encodes the command with the first rules, which stored logs have.
    #[cfg(test)]
    pub(crate) fn encode_stored(&self) -> Bytes {
        [&[VERSION, IMPORT], &self.encode()[2..]].concat().into()
    }

    /// Decodes a command without its items, or returns `None` if it is of another kind.
    ///
    /// # Errors
    /// Returns an error if the command is damaged, or a step that only later versions know.
    pub fn decode(command: &Bytes) -> Option<Result<Import, CommandError>> {
        matches!(command[..], [VERSION, IMPORT | IMPORT_LOCK_SAFE, ..])
            .then(|| Import::decode_fields(&mut command.slice(2..)))
    }

    pub(crate) fn is_lock_safe(command: &[u8]) -> bool {
        command.starts_with(&[VERSION, IMPORT_LOCK_SAFE])
    }

    fn decode_fields(from: &mut Bytes) -> Result<Import, CommandError> {
        let id = get_u64(from)?;
        let step = match get_u8(from)? {
            b'b' => Step::Begin(Begin {
                size: get_u64(from)?,
                has_revisions: get_flag(from)?,
                overwrite: get_flag(from)?,
            }),
            b'c' => Step::Chunk { number: get_u64(from)?, items: std::mem::take(from) },
            b'f' => {
                Step::Finish { chunks: get_u64(from)?, checksum: get_u64(from)?, revision: get_i64(from)? }
            }
            b'a' => Step::Abort,
            _ => return Err(CommandError::UnknownTag(IMPORT)),
        };
        if from.is_empty() { Ok(Import { id, step }) } else { Err(CommandError::TrailingBytes(from.len())) }
    }
}

/// Adds the checksum of a chunk to a sum, which doesn't depend on their order.
pub(crate) fn add_checksum(sum: u64, number: u64, items: &[u8]) -> u64 {
    sum.wrapping_add(xxh3_64_with_seed(items, number))
}

/// Divides items into chunks.
#[derive(Debug, Default)]
pub struct Chunker {
    items: BytesMut,
    count: usize,
    chunks: u64,
    checksum: u64,
}

impl Chunker {
    /// Adds an item. Returns the chunk before it, if that has no room for it.
    ///
    /// # Errors
    /// Returns an error if a key or its value is too long.
    pub fn add(&mut self, item: &Item) -> Result<Option<Step>, CommandError> {
        let before = self.items.len();
        match item {
            Item::Key(kv) if kv.key.len() > MAX_KEY => return Err(CommandError::KeyTooLong(kv.key.len())),
            Item::Key(kv) if kv.value.len() > MAX_VALUE => {
                return Err(CommandError::ValueTooLong(kv.value.len()));
            }
            _ => item.encode(&mut self.items),
        }
        let mut full = None;
        if self.count >= CHUNK_ITEMS || self.items.len() > CHUNK_BYTES {
            let added = self.items.split_off(before);
            (full, self.items) = (self.flush(), added);
        }
        self.count += 1;
        Ok(full)
    }

    /// Returns the items that aren't in a chunk yet, if there are any.
    pub fn flush(&mut self) -> Option<Step> {
        let (number, items) = (self.chunks, std::mem::take(&mut self.items).freeze());
        (!items.is_empty()).then(|| {
            (self.count, self.chunks) = (0, number + 1);
            self.checksum = add_checksum(self.checksum, number, &items);
            Step::Chunk { number, items }
        })
    }

    /// Returns the last step. Call [`flush`](Chunker::flush) first, and send the step after all chunks were
    /// applied.
    pub fn finish(&self, revision: i64) -> Step {
        Step::Finish { chunks: self.chunks, checksum: self.checksum, revision }
    }
}

pub(super) fn get_u64(from: &mut Bytes) -> Result<u64, CommandError> {
    from.try_get_u64_le().map_err(|_| CommandError::Truncated)
}

pub(super) fn get_i64(from: &mut Bytes) -> Result<i64, CommandError> {
    get_u64(from).map(u64::cast_signed)
}

fn get_flag(from: &mut Bytes) -> Result<bool, CommandError> {
    match get_u8(from)? {
        flag @ (0 | 1) => Ok(flag == 1),
        flag => Err(CommandError::BadFlag(flag)),
    }
}
