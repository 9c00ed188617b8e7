//! The log on disk: a single append-only file with one [frame](Frames) for each batch of writes.
//!
//! ```text
//!   body    = length of the hard state: u8 │ hard state │ records up to the end
//!   record  = kind: u8 │ term: u64 │ index: u64 │ length of the data: u32 │ data
//! ```
//!
//! A record is an entry, a snapshot, or the members with which the node first started.
//!
//! The log is never compacted. `examples/templates/counter` shows how to do that.

use std::io;

use raft_core::bytes::{Bytes, BytesMut};
use raft_core::proto::wire;
use raft_core::{ConfState, Entry, HardState, Index, LogPosition, MemoryStorage, Payload, Ready, Term};
use raft_example_counter::{files::Files, frames::Frames};

/// The kinds of records in the file.
const TERM_START: u8 = 0;
const COMMAND: u8 = 1;
/// These have the encoding of `wire` as their data.
const OTHER_ENTRY: u8 = 2;
const SNAPSHOT: u8 = 3;
const MEMBERS: u8 = 4;

/// A log file, open for writing. Stop the node after an error, because the contents are unknown then.
pub struct LogFile<F: Files> {
    frames: Frames<F>,
    /// A hard state that needed no sync, and waits for the next frame.
    deferred: Option<HardState>,
    /// Whether the file had no frame when it was opened.
    pub is_new: bool,
}

impl<F: Files> LogFile<F> {
    /// Opens or creates the file, and reads its contents into `storage`.
    pub fn open(files: F, name: String, storage: &mut MemoryStorage) -> io::Result<LogFile<F>> {
        let (frames, bodies) = Frames::open(files, name)?;
        bodies.iter().try_for_each(|body| load(body, storage)).ok_or(io::ErrorKind::InvalidData)?;
        Ok(LogFile { frames, deferred: None, is_new: bodies.is_empty() })
    }

    /// Stores the members with which a new file begins: none, if the node joins a running cluster.
    pub fn initialize(&mut self, members: ConfState, storage: &mut MemoryStorage) -> io::Result<()> {
        let mut body = vec![0];
        put(&mut body, MEMBERS, LogPosition::ZERO, &encode(&members, wire::encode_conf_state))?;
        storage.set_initial_members(members);
        self.frames.append(&body)
    }

    /// Makes a batch of writes durable, with at most one sync. Returns whether it needed one.
    pub fn write(&mut self, batch: &[Ready]) -> io::Result<bool> {
        self.deferred = batch.iter().rev().find_map(|write| write.hard_state).or(self.deferred);
        if !batch.iter().any(|write| write.must_sync) {
            return Ok(false);
        }
        let encoded =
            self.deferred.take().map(|state| encode(&state, wire::encode_hard_state)).unwrap_or_default();
        let mut body = vec![u8::try_from(encoded.len()).map_err(|_| io::ErrorKind::FileTooLarge)?];
        body.extend(encoded);
        for write in batch {
            if let Some(snapshot) = &write.snapshot {
                put(&mut body, SNAPSHOT, snapshot.position(), &encode(snapshot, wire::encode_snapshot))?;
            }
            for entry in &write.entries {
                let (kind, data) = match &entry.payload {
                    Payload::TermStart => (TERM_START, Bytes::new()),
                    Payload::Normal(data) => (COMMAND, data.clone()),
                    _ => (OTHER_ENTRY, encode(entry, wire::encode_entry)),
                };
                put(&mut body, kind, entry.position(), &data)?;
            }
        }
        self.frames.append(&body).map(|()| true)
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

/// Reads the body of a frame into `storage`. Returns `None` if it is invalid.
fn load(mut body: &[u8], storage: &mut MemoryStorage) -> Option<()> {
    let [length] = take(&mut body)?;
    let (encoded, after) = body.split_at_checked(usize::from(length))?;
    body = after;
    while !body.is_empty() {
        let [tag] = take(&mut body)?;
        let term = Term::new(u64::from_be_bytes(take(&mut body)?));
        let index = Index::new(u64::from_be_bytes(take(&mut body)?));
        let length = u32::from_be_bytes(take(&mut body)?);
        let (data, after) = body.split_at_checked(length as usize)?;
        body = after;
        let data = Bytes::copy_from_slice(data);
        let mut append = |entry: Entry| storage.append(&[entry].into()).ok();
        match tag {
            TERM_START => append(Entry { term, index, payload: Payload::TermStart })?,
            COMMAND => append(Entry::normal(term, index, data))?,
            OTHER_ENTRY => append(wire::decode_entry(data).ok()?)?,
            SNAPSHOT => storage.apply_snapshot(wire::decode_snapshot(data).ok()?).ok()?,
            MEMBERS => storage.set_initial_members(wire::decode_conf_state(data).ok()?),
            _ => return None,
        }
    }
    if !encoded.is_empty() {
        storage.set_hard_state(wire::decode_hard_state(Bytes::copy_from_slice(encoded)).ok()?);
    }
    Some(())
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*taken)
}

fn length(bytes: &[u8]) -> io::Result<u32> {
    u32::try_from(bytes.len()).map_err(|_| io::ErrorKind::FileTooLarge.into())
}
