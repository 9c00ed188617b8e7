//! The file of a node. Each `Ready` is one [frame](crate::frames), so a crash leaves all of it or nothing.
//!
//! ```text
//!   body   = any number of records
//!   record = kind: u8 │ length: u32 │ protobuf
//! ```

use std::error::Error;
use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_core::proto::wire;
use raft_core::{ConfState, Entry, HardState, MemoryStorage, Ready, Snapshot};

use crate::files::Files;
use crate::frames::Frames;

#[cfg(test)]
mod tests;

const SNAPSHOT: u8 = 1;
const ENTRY: u8 = 2;
const HARD_STATE: u8 = 3;
const MEMBERS: u8 = 4;

/// The open file.
pub struct LogFile<F: Files> {
    frames: Frames<F>,
    /// A hard state that needed no sync, and waits for the next frame.
    deferred: Option<HardState>,
}

impl<F: Files> LogFile<F> {
    /// Opens or creates the file, and reads its contents into `storage`.
    pub fn open(files: F, name: String, storage: &mut MemoryStorage) -> Result<LogFile<F>, Box<dyn Error>> {
        let (frames, bodies) = Frames::open(files, name)?;
        bodies.into_iter().try_for_each(|body| replay(body, storage))?;
        Ok(LogFile { frames, deferred: None })
    }

    /// Returns whether nothing was ever stored.
    pub fn is_empty(&mut self) -> io::Result<bool> {
        self.frames.is_empty()
    }

    /// Stores the members with which the node starts until it has a snapshot.
    pub fn write_members(&mut self, members: &ConfState) -> io::Result<()> {
        self.frames.append(&body([(MEMBERS, encoded(|buffer| wire::encode_conf_state(members, buffer)))]))
    }

    /// Makes a `Ready` durable, unless it only has a commit index that a crash may lose.
    pub fn write(&mut self, ready: &Ready) -> io::Result<()> {
        self.deferred = ready.hard_state.or(self.deferred);
        if ready.must_sync || ready.snapshot.is_some() || !ready.entries.is_empty() {
            let records = records(ready.snapshot.as_ref(), &ready.entries, self.deferred.take());
            self.frames.append(&body(records))?;
        }
        Ok(())
    }

    /// Replaces the file by a snapshot and the entries after it.
    pub fn compact(&mut self, snapshot: &Snapshot, storage: &MemoryStorage) -> io::Result<()> {
        let entries = storage.all_entries().filter(|entry| entry.index > snapshot.metadata.index);
        self.frames.replace(&body(records(Some(snapshot), entries, Some(storage.hard_state()))))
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

fn body(records: impl IntoIterator<Item = (u8, BytesMut)>) -> BytesMut {
    let mut body = BytesMut::new();
    for (kind, record) in records {
        body.put_u8(kind);
        body.put_u32(record.len() as u32);
        body.put(record);
    }
    body
}

fn encoded(encode: impl FnOnce(&mut BytesMut)) -> BytesMut {
    let mut buffer = BytesMut::new();
    encode(&mut buffer);
    buffer
}

fn replay(mut body: Bytes, storage: &mut MemoryStorage) -> Result<(), Box<dyn Error>> {
    while !body.is_empty() {
        let (kind, length) = (body.try_get_u8()?, body.try_get_u32()? as usize);
        let record = body.split_to(length);
        match kind {
            SNAPSHOT => storage.apply_snapshot(wire::decode_snapshot(record)?)?,
            ENTRY => storage.append(&vec![wire::decode_entry(record)?].into())?,
            HARD_STATE => storage.set_hard_state(wire::decode_hard_state(record)?),
            MEMBERS => storage.set_initial_members(wire::decode_conf_state(record)?),
            _ => return Err(format!("unknown kind of record: {kind}").into()),
        }
    }
    Ok(())
}
