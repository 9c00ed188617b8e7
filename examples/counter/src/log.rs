//! The file of a node. Each `Ready` is one frame, so a crash leaves all of it or nothing.
//!
//! ```text
//!   frame  = length of the body: u32 │ checksum of the body: u32 │ body
//!   body   = any number of records
//!   record = kind: u8 │ length: u32 │ protobuf
//! ```

use std::error::Error;
use std::io::{self, Read, Seek, SeekFrom, Write};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_core::proto::wire;
use raft_core::{ConfState, Entry, HardState, MemoryStorage, Ready, Snapshot};

use crate::files::Files;

#[cfg(test)]
mod tests;

const SNAPSHOT: u8 = 1;
const ENTRY: u8 = 2;
const HARD_STATE: u8 = 3;
const MEMBERS: u8 = 4;

/// The open file.
pub struct LogFile<F: Files> {
    files: F,
    name: String,
    file: F::File,
}

impl<F: Files> LogFile<F> {
    /// Opens or creates the file, and reads its contents into `storage`.
    pub fn open(files: F, name: String, storage: &mut MemoryStorage) -> Result<LogFile<F>, Box<dyn Error>> {
        let (mut file, mut all) = (files.open(&name)?, Vec::new());
        let length = file.read_to_end(&mut all)?;
        let mut rest = Bytes::from(all);
        while let Some(body) = take_frame(&mut rest) {
            replay(body, storage)?;
        }
        let end = (length - rest.len()) as u64;
        // A crash can leave half a frame at the end, which was never acknowledged. But no frame follows it.
        if (1..rest.len()).any(|start| take_frame(&mut rest.slice(start..)).is_some()) {
            return Err(
                format!("{name} is damaged after byte {end}: delete it, and the node catches up").into()
            );
        }
        F::set_len(&file, end)?;
        file.seek(SeekFrom::End(0))?;
        // A killed process may have written more than it synced.
        F::sync(&file)?;
        files.sync_directory()?;
        Ok(LogFile { files, name, file })
    }

    /// Returns whether nothing was ever stored.
    pub fn is_empty(&mut self) -> io::Result<bool> {
        Ok(self.file.stream_position()? == 0)
    }

    /// Stores the members with which the node starts until it has a snapshot.
    pub fn write_members(&mut self, members: &ConfState) -> io::Result<()> {
        self.file
            .write_all(&frame([(MEMBERS, encoded(|buffer| wire::encode_conf_state(members, buffer)))]))?;
        F::sync(&self.file)
    }

    /// Makes a `Ready` durable.
    pub fn write(&mut self, ready: &Ready) -> io::Result<()> {
        let records = records(ready.snapshot.as_ref(), &ready.entries, ready.hard_state);
        if !records.is_empty() {
            self.file.write_all(&frame(records))?;
        }
        if ready.must_sync { F::sync(&self.file) } else { Ok(()) }
    }

    /// Replaces the file by a snapshot and the entries after it.
    pub fn compact(&mut self, snapshot: &Snapshot, storage: &MemoryStorage) -> io::Result<()> {
        let new = format!("{}.new", self.name);
        let entries = storage.all_entries().filter(|entry| entry.index > snapshot.metadata.index);
        self.file = self.files.open(&new)?;
        F::set_len(&self.file, 0)?;
        self.file.write_all(&frame(records(Some(snapshot), entries, Some(storage.hard_state()))))?;
        F::sync(&self.file)?;
        self.files.rename(&new, &self.name)?;
        self.files.sync_directory()
    }
}

fn records<'a>(
    snapshot: Option<&Snapshot>,
    entries: impl IntoIterator<Item = &'a Entry>,
    hard_state: Option<HardState>,
) -> Vec<(u8, BytesMut)> {
    let mut records = Vec::new();
    if let Some(snapshot) = snapshot {
        records.push((SNAPSHOT, encoded(|buffer| wire::encode_snapshot(snapshot, buffer))));
    }
    for entry in entries {
        records.push((ENTRY, encoded(|buffer| wire::encode_entry(entry, buffer))));
    }
    if let Some(hard_state) = hard_state {
        records.push((HARD_STATE, encoded(|buffer| wire::encode_hard_state(&hard_state, buffer))));
    }
    records
}

fn frame(records: impl IntoIterator<Item = (u8, BytesMut)>) -> BytesMut {
    let mut body = BytesMut::new();
    for (kind, record) in records {
        body.put_u8(kind);
        body.put_u32(record.len() as u32);
        body.put(record);
    }
    let mut frame = BytesMut::new();
    frame.put_u32(body.len() as u32);
    frame.put_u32(checksum(&body));
    frame.put(body);
    frame
}

fn encoded(encode: impl FnOnce(&mut BytesMut)) -> BytesMut {
    let mut buffer = BytesMut::new();
    encode(&mut buffer);
    buffer
}

/// Takes the first frame and returns its body, or `None` if the frame is incomplete.
fn take_frame(bytes: &mut Bytes) -> Option<Bytes> {
    let mut rest = bytes.clone();
    let (length, expected) = (rest.try_get_u32().ok()? as usize, rest.try_get_u32().ok()?);
    let body = (length <= rest.len()).then(|| rest.split_to(length))?;
    (checksum(&body) == expected).then(|| *bytes = rest)?;
    Some(body)
}

fn replay(mut body: Bytes, storage: &mut MemoryStorage) -> Result<(), Box<dyn Error>> {
    while !body.is_empty() {
        let (kind, length) = (body.try_get_u8()?, body.try_get_u32()? as usize);
        let record = body.split_to(length);
        match kind {
            SNAPSHOT => storage.apply_snapshot(wire::decode_snapshot(record)?)?,
            ENTRY => storage.append(&vec![wire::decode_entry(record)?].into())?,
            HARD_STATE => storage.set_hard_state(wire::decode_hard_state(record)?),
            MEMBERS => storage.set_conf_state(wire::decode_conf_state(record)?),
            _ => return Err(format!("unknown kind of record: {kind}").into()),
        }
    }
    Ok(())
}

/// Returns the FNV-1a hash, which is enough to detect a torn write.
fn checksum(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |sum, byte| (sum ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}
