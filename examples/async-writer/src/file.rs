//! The log on disk: a single append-only file with one frame for each `Ready`.
//!
//! ```text
//!   frame   = length of the body: u32 │ checksum of the body: u32 │ body
//!   body    = length of the hard state: u8 │ hard state │ records up to the end
//!   record  = kind: u8 │ term: u64 │ index: u64 │ length of the data: u32 │ data
//! ```
//!
//! A record is an entry, a snapshot, or the members with which the node first started.
//!
//! Each `Ready` is stored completely or not at all. An incomplete frame at the end of the file was never
//! acknowledged, and is cut off at the next start. A damaged frame before a valid one is an error.
//!
//! The log is never compacted. `examples/counter` shows how to do that.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;

use raft_core::bytes::{Bytes, BytesMut};
use raft_core::proto::wire;
use raft_core::{
    ConfState, Entry, EntryBatches, HardState, Index, LogPosition, MemoryStorage, Payload, Snapshot, Term,
};

const HEADER: usize = 8;

/// The kinds of records in the file.
const TERM_START: u8 = 0;
const COMMAND: u8 = 1;
/// These have the encoding of `wire` as their data.
const OTHER_ENTRY: u8 = 2;
const SNAPSHOT: u8 = 3;
const MEMBERS: u8 = 4;

/// A log file, open for writing.
pub(crate) struct LogFile {
    file: File,
    /// Frames that are added but not written yet.
    buffer: Vec<u8>,
    /// Whether the file had no frame when it was opened.
    pub(crate) is_new: bool,
}

impl LogFile {
    /// Opens or creates the file, and reads its contents into `storage`.
    pub(crate) fn open(path: &Path, storage: &mut MemoryStorage) -> io::Result<LogFile> {
        let mut file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let whole = replay(&bytes, storage)?;
        file.set_len(whole)?;
        file.seek(SeekFrom::Start(whole))?;
        file.sync_all()?;
        // A new file survives a crash only if its directory is synced too.
        if let Some(directory) = path.parent() {
            File::open(directory)?.sync_all()?;
        }
        Ok(LogFile { file, buffer: Vec::new(), is_new: whole == 0 })
    }

    /// Stores the members with which a new file begins: none, if the node joins a running cluster.
    pub(crate) fn initialize(&mut self, members: &ConfState) -> io::Result<()> {
        let mut body = vec![0];
        put(&mut body, MEMBERS, LogPosition::ZERO, &encode(members, wire::encode_conf_state))?;
        self.add_frame(body)?;
        self.write(true)
    }

    /// Adds a `Ready` to the next write.
    pub(crate) fn add(
        &mut self,
        snapshot: Option<&Snapshot>,
        entries: &EntryBatches,
        hard_state: Option<HardState>,
    ) -> io::Result<()> {
        let encoded = hard_state.map(|state| encode(&state, wire::encode_hard_state)).unwrap_or_default();
        let mut body = vec![u8::try_from(encoded.len()).map_err(|_| io::ErrorKind::FileTooLarge)?];
        body.extend(encoded);
        if let Some(snapshot) = snapshot {
            put(&mut body, SNAPSHOT, snapshot.position(), &encode(snapshot, wire::encode_snapshot))?;
        }
        for entry in entries {
            let (kind, data) = match &entry.payload {
                Payload::TermStart => (TERM_START, Bytes::new()),
                Payload::Normal(data) => (COMMAND, data.clone()),
                _ => (OTHER_ENTRY, encode(entry, wire::encode_entry)),
            };
            put(&mut body, kind, entry.position(), &data)?;
        }
        self.add_frame(body)
    }

    fn add_frame(&mut self, body: Vec<u8>) -> io::Result<()> {
        self.buffer.extend(length(&body)?.to_be_bytes());
        self.buffer.extend(checksum(&body).to_be_bytes());
        self.buffer.extend(body);
        Ok(())
    }

    /// Writes the added frames, and syncs the file if `must_sync` is set.
    pub(crate) fn write(&mut self, must_sync: bool) -> io::Result<()> {
        self.file.write_all(&self.buffer)?;
        self.buffer.clear();
        if must_sync { self.file.sync_data() } else { Ok(()) }
    }
}

fn encode<T>(value: &T, encoder: fn(&T, &mut BytesMut)) -> Bytes {
    let mut bytes = BytesMut::new();
    encoder(value, &mut bytes);
    bytes.freeze()
}

/// Appends a record to the body of a frame.
fn put(body: &mut Vec<u8>, kind: u8, position: LogPosition, data: &[u8]) -> io::Result<()> {
    body.push(kind);
    body.extend(position.term.get().to_be_bytes());
    body.extend(position.index.get().to_be_bytes());
    body.extend(length(data)?.to_be_bytes());
    body.extend(data);
    Ok(())
}

/// Reads all complete frames into `storage`. Returns their total length in bytes.
pub(crate) fn replay(bytes: &[u8], storage: &mut MemoryStorage) -> io::Result<u64> {
    let mut rest = bytes;
    while let Some((body, after)) = frame(rest) {
        load(body, storage).ok_or(io::ErrorKind::InvalidData)?;
        rest = after;
    }
    if (1..rest.len()).any(|start| frame(&rest[start..]).is_some()) {
        let remedy = "the log is damaged: delete this file, and the node catches up from the others";
        return Err(io::Error::new(io::ErrorKind::InvalidData, remedy));
    }
    Ok((bytes.len() - rest.len()) as u64)
}

/// Returns the body of the first frame and the bytes after the frame, or `None` if the frame is incomplete.
fn frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (header, rest) = bytes.split_at_checked(HEADER)?;
    let (length, expected) = header.split_first_chunk()?;
    let (body, after) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    (checksum(body).to_be_bytes() == expected).then_some((body, after))
}

/// Reads the body of a frame into `storage`. Returns `None` if it is invalid.
fn load(mut body: &[u8], storage: &mut MemoryStorage) -> Option<()> {
    let [length] = take(&mut body)?;
    let (encoded, after) = body.split_at_checked(usize::from(length))?;
    body = after;
    let mut entries = Vec::new();
    while !body.is_empty() {
        let [tag] = take(&mut body)?;
        let term = Term::new(u64::from_be_bytes(take(&mut body)?));
        let index = Index::new(u64::from_be_bytes(take(&mut body)?));
        let length = u32::from_be_bytes(take(&mut body)?);
        let (data, after) = body.split_at_checked(length as usize)?;
        body = after;
        let data = Bytes::copy_from_slice(data);
        match tag {
            TERM_START => entries.push(Entry { term, index, payload: Payload::TermStart }),
            COMMAND => entries.push(Entry::normal(term, index, data)),
            OTHER_ENTRY => entries.push(wire::decode_entry(data).ok()?),
            SNAPSHOT => storage.apply_snapshot(wire::decode_snapshot(data).ok()?).ok()?,
            MEMBERS => storage.set_conf_state(wire::decode_conf_state(data).ok()?),
            _ => return None,
        }
    }
    if !encoded.is_empty() {
        storage.set_hard_state(wire::decode_hard_state(Bytes::copy_from_slice(encoded)).ok()?);
    }
    storage.append(&entries.into()).ok()
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*taken)
}

fn length(bytes: &[u8]) -> io::Result<u32> {
    u32::try_from(bytes.len()).map_err(|_| io::ErrorKind::FileTooLarge.into())
}

/// Returns the FNV-1a hash, which is enough to detect a torn write.
fn checksum(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |sum, byte| (sum ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}
