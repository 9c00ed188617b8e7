//! The records of the log files. Each commit adds one.
//!
//! ```text
//! file     "RAFTLOG" and a version, salt, then records at multiples of 8 bytes
//! record   digest of the next three numbers and the salt, number of the write, length and digest of the body
//! body     a part for each group that the write changes
//! part     number of the group, state, number of entries, then the new entries
//! entry    index, length, digest, and the entry in protobuf
//! ```
//!
//! Each file has its own random salt, so that no client can write a value that passes for a record.

pub(crate) mod damaged;

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_proto::{ConfState, Entry, HardState, Index, LogPosition, Snapshot, wire};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::group::GroupId;

const MAGIC: &[u8; 8] = b"RAFTLOG\x02";
/// The length of a file's header.
pub(crate) const FILE_HEADER: usize = 16;
const HEADER: usize = 32;
const DIGEST: usize = 8;
/// Records start at multiples of this.
const ALIGNMENT: usize = 8;

/// Everything about a group except the entries. Each record has all of it for the groups that it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) hard_state: HardState,
    /// The position before the first entry.
    pub(crate) base: LogPosition,
    /// The last index, which equals `base` if the log is empty.
    pub(crate) last: Index,
    /// The latest snapshot.
    pub(crate) snapshot: Option<Snapshot>,
    /// The configuration at the start of the log.
    pub(crate) bootstrap: ConfState,
}

/// The changes of a group that a record adds to the log.
#[derive(Debug)]
pub(crate) struct Part<'a> {
    pub(crate) group: GroupId,
    pub(crate) state: &'a State,
    /// Each replaces the entry at its index. The state tells which entries belong to the log.
    pub(crate) batches: &'a [&'a [Entry]],
}

/// A [`Part`] that was read from a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) group: GroupId,
    pub(crate) state: State,
    pub(crate) entries: Vec<(Index, Range<usize>)>,
}

/// A record that was read from a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) parts: Vec<Found>,
    /// Where the next record begins.
    pub(crate) end: usize,
}

/// The start of a record.
struct Header {
    number: u64,
    len: u64,
    digest: u64,
}

impl Header {
    fn encode(&self, salt: u64) -> [u8; HEADER] {
        let mut bytes = [0; HEADER];
        let (own, rest) = bytes.split_at_mut(DIGEST);
        for (place, number) in rest.chunks_exact_mut(8).zip([self.number, self.len, self.digest]) {
            place.copy_from_slice(&number.to_le_bytes());
        }
        own.copy_from_slice(&xxh3_64_with_seed(rest, salt).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8], salt: u64) -> Option<Header> {
        Header::unchecked(bytes).filter(|header| bytes.starts_with(&header.encode(salt)))
    }

    fn unchecked(bytes: &[u8]) -> Option<Header> {
        let mut bytes = bytes.get(DIGEST..HEADER)?;
        Some(Header { number: bytes.get_u64_le(), len: bytes.get_u64_le(), digest: bytes.get_u64_le() })
    }
}

/// Starts a file.
pub(crate) fn encode_file_header(salt: u64, out: &mut BytesMut) {
    out.put_slice(MAGIC);
    out.put_u64_le(salt);
}

/// Returns the salt of a file, unless it isn't a log file.
pub(crate) fn decode_file_header(content: &[u8]) -> Option<u64> {
    content.strip_prefix(MAGIC)?.first_chunk().map(|salt| u64::from_le_bytes(*salt))
}

/// Appends a record to `out`. Returns the places of all entries in `out`.
pub(crate) fn encode(salt: u64, number: u64, parts: &[Part<'_>], out: &mut BytesMut) -> Vec<Range<usize>> {
    let start = out.len();
    out.put_bytes(0, HEADER);
    let mut places = Vec::new();
    for part in parts {
        out.put_u64_le(part.group.0);
        part.state.encode(out);
        out.put_u64_le(part.batches.iter().map(|entries| entries.len() as u64).sum());
        for entry in part.batches.iter().copied().flatten() {
            places.push(encode_entry(entry, out));
        }
    }
    let body = out.get(start + HEADER..).unwrap_or_default();
    let header = Header { number, len: body.len() as u64, digest: xxh3_64(body) };
    fill(out, start, &header.encode(salt));
    out.put_bytes(0, out.len().next_multiple_of(ALIGNMENT) - out.len());
    places
}

/// Appends an entry. Returns its place, without the index and the length.
fn encode_entry(entry: &Entry, out: &mut BytesMut) -> Range<usize> {
    out.put_u64_le(entry.index.get());
    put(out, |out| {
        let from = out.len();
        out.put_u64_le(0);
        wire::encode_entry(entry, out);
        let digest = entry_digest(entry.index, out.get(from + DIGEST..).unwrap_or_default());
        fill(out, from, &digest.to_le_bytes());
        from..out.len()
    })
}

/// Reads the record with this number at `start`. Returns `None` if it isn't there, or not completely.
pub(crate) fn decode(content: &Bytes, start: usize, salt: u64, number: u64) -> Option<Record> {
    let header = Header::decode(content.get(start..)?, salt).filter(|header| header.number == number)?;
    decode_body(content, start, &header)
}

/// Returns the length of the record with this number at the start of `bytes`, or `None` if it is damaged. If
/// the result exceeds the length of `bytes`, that many are needed to verify the record.
pub(crate) fn verify(bytes: &[u8], salt: u64, number: u64) -> Option<usize> {
    if bytes.len() < HEADER {
        return Some(HEADER);
    }
    let header = Header::decode(bytes, salt).filter(|header| header.number == number)?;
    let end = HEADER.checked_add(usize::try_from(header.len).ok()?)?;
    let is_intact = bytes.get(HEADER..end).is_none_or(|body| xxh3_64(body) == header.digest);
    end.checked_next_multiple_of(ALIGNMENT).filter(|_| is_intact)
}

fn decode_body(content: &Bytes, start: usize, header: &Header) -> Option<Record> {
    let body_start = start + HEADER;
    let end = body_start.checked_add(usize::try_from(header.len).ok()?)?;
    if xxh3_64(content.get(body_start..end)?) != header.digest {
        return None;
    }
    let mut from = content.slice(body_start..end);
    let mut parts = Vec::new();
    while !from.is_empty() {
        let group = GroupId(from.try_get_u64_le().ok()?);
        let state = State::decode(&mut from)?;
        let mut entries = Vec::new();
        for _ in 0..from.try_get_u64_le().ok()? {
            let index = Index::new(from.try_get_u64_le().ok()?);
            let len = get(&mut from)?.len();
            let entry_end = end - from.len();
            entries.push((index, entry_end - len..entry_end));
        }
        parts.push(Found { group, state, entries });
    }
    Some(Record { parts, end: end.next_multiple_of(ALIGNMENT) })
}

/// Returns the start and the number of the first record after `from` that was written after the one with this
/// number.
pub(crate) fn find_later(content: &[u8], from: usize, salt: u64, number: u64) -> Option<(usize, u64)> {
    const ZEROS: [u8; 4096] = [0; 4096];
    let rest = content.get(from..).unwrap_or_default();
    let pages = rest.chunks(ZEROS.len()).zip((from..).step_by(ZEROS.len()));
    // Most of a file's unused part was never written.
    let written = pages.filter(|(page, _)| ZEROS.get(..page.len()) != Some(page));
    written.flat_map(|(page, at)| (at..at + page.len()).step_by(ALIGNMENT)).find_map(|start| {
        let header = content.get(start..).and_then(|bytes| Header::decode(bytes, salt));
        header.filter(|header| header.number > number).map(|header| (start, header.number))
    })
}

/// Decodes an entry. Returns `None` if it is damaged or belongs to another index. Copies the payload.
pub(crate) fn decode_entry(index: Index, bytes: &[u8]) -> Option<Entry> {
    let (digest, encoded) = bytes.split_first_chunk::<DIGEST>()?;
    if u64::from_le_bytes(*digest) != entry_digest(index, encoded) {
        return None;
    }
    let entry = wire::decode_entry(Bytes::copy_from_slice(encoded)).ok()?;
    (entry.index == index).then_some(entry)
}

/// Returns the length of an entry's protobuf encoding.
pub(crate) fn entry_len(place: &Range<u64>) -> u64 {
    (place.end - place.start).saturating_sub(DIGEST as u64)
}

/// The digest is seeded with the index, to detect an entry in the wrong place.
fn entry_digest(index: Index, encoded: &[u8]) -> u64 {
    xxh3_64_with_seed(encoded, index.get())
}

impl State {
    fn encode(&self, out: &mut BytesMut) {
        for number in [self.base.term.get(), self.base.index.get(), self.last.get()] {
            out.put_u64_le(number);
        }
        put(out, |out| wire::encode_hard_state(&self.hard_state, out));
        put(out, |out| wire::encode_conf_state(&self.bootstrap, out));
        put(out, |out| {
            if let Some(snapshot) = &self.snapshot {
                wire::encode_snapshot(snapshot, out);
            }
        });
    }

    fn decode(from: &mut Bytes) -> Option<State> {
        let mut next = || from.try_get_u64_le().ok();
        let (base_term, base_index, last) = (next()?, next()?, next()?);
        let hard_state = wire::decode_hard_state(get(from)?).ok()?;
        let bootstrap = wire::decode_conf_state(get(from)?).ok()?;
        let snapshot = Some(get(from)?).filter(|snapshot| !snapshot.is_empty());
        Some(State {
            hard_state,
            base: LogPosition { term: base_term.into(), index: base_index.into() },
            last: last.into(),
            snapshot: snapshot.map(wire::decode_snapshot).transpose().ok()?,
            bootstrap,
        })
    }

    /// Returns the configuration to start from.
    pub(crate) fn conf_state(&self) -> &ConfState {
        self.snapshot.as_ref().map_or(&self.bootstrap, |snapshot| &snapshot.metadata.conf_state)
    }
}

/// Appends a field with its length in front.
fn put<T>(out: &mut BytesMut, encode: impl FnOnce(&mut BytesMut) -> T) -> T {
    let start = out.len();
    out.put_u64_le(0);
    let encoded = encode(out);
    let len = (out.len() - start - 8) as u64;
    fill(out, start, &len.to_le_bytes());
    encoded
}

fn get(from: &mut Bytes) -> Option<Bytes> {
    let len = usize::try_from(from.try_get_u64_le().ok()?).ok()?;
    (len <= from.len()).then(|| from.split_to(len))
}

/// Overwrites a part of `out`.
fn fill(out: &mut BytesMut, start: usize, bytes: &[u8]) {
    if let Some(place) = out.get_mut(start..start + bytes.len()) {
        place.copy_from_slice(bytes);
    }
}
