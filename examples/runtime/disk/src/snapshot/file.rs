//! The format of snapshot files.
//!
//! ```text
//! "RKVSNAP\0" u32 version
//! u32 length, metadata and attachment (a protobuf Snapshot), u64 digest
//! u32 length > 0, bytes, u64 digest       a chunk of the state; any number of these
//! u32 0, u64 length of the state, u64 digest
//! ```
//!
//! Numbers are little-endian. Each digest (XXH3) is seeded with the number of its part, which detects parts
//! in the wrong order. The descriptor has the digest of the whole file.
//!
//! A checkpoint of `DiskStorage` ends after the attachment, and its descriptor has the inverted digest.

use std::fmt;
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};

use bytes::{Buf, Bytes, BytesMut};
use raft_proto::{Snapshot, SnapshotMetadata, wire};
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

use super::descriptor::SnapshotDescriptor;
use super::error::SnapshotError;
use super::unfinished::Unfinished;
use crate::fs::volume::File;

const MAGIC: &[u8; 8] = b"RKVSNAP\0";
const VERSION: u32 = 1;
/// The length of all chunks but the last, and the maximum accepted length.
const CHUNK: usize = 64 << 10;
/// The maximum accepted length of the metadata, enough for thousands of members.
const MAX_METADATA: usize = 1 << 20;

/// Writes a snapshot file. The file is deleted if this is dropped before [`finish`](SnapshotWriter::finish).
pub struct SnapshotWriter {
    file: BufWriter<File>,
    unfinished: Unfinished,
    metadata: SnapshotMetadata,
    hasher: Xxh3,
    /// The number of bytes in the file.
    size: u64,
    /// The number of bytes of the state.
    length: u64,
    /// The number of parts written.
    parts: u64,
    chunk: Vec<u8>,
    /// Whether a write has failed, so that the file lacks a part.
    has_failed: bool,
}

impl fmt::Debug for SnapshotWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotWriter").field("metadata", &self.metadata).field("size", &self.size).finish()
    }
}

impl SnapshotWriter {
    pub(super) fn new(
        unfinished: Unfinished,
        metadata: SnapshotMetadata,
        attachment: Bytes,
    ) -> Result<SnapshotWriter, SnapshotError> {
        let file = BufWriter::new(unfinished.second_handle()?);
        let chunk = Vec::with_capacity(CHUNK);
        let hasher = Xxh3::new();
        let mut writer = SnapshotWriter {
            file,
            unfinished,
            metadata,
            hasher,
            size: 0,
            length: 0,
            parts: 0,
            chunk,
            has_failed: false,
        };
        writer.put(MAGIC)?;
        writer.put(&VERSION.to_le_bytes())?;
        let mut encoded = BytesMut::new();
        let head = Snapshot { metadata: writer.metadata.clone(), data: attachment };
        wire::encode_snapshot(&head, &mut encoded);
        writer.put_part(&encoded)?;
        Ok(writer)
    }

    /// Flushes the file to disk and gives it its final name.
    ///
    /// # Errors
    /// Returns an error if the file can't be written, or if an earlier write has failed.
    pub fn finish(mut self) -> Result<Snapshot, SnapshotError> {
        let descriptor = self.put_end()?;
        self.unfinished.finish(&descriptor)?;
        Ok(Snapshot { metadata: self.metadata, data: descriptor.encode() })
    }

    /// Like [`finish`](SnapshotWriter::finish), but the file ends after its header, and the descriptor's
    /// digest doesn't match. So no version can read a state from it, or pass it to a peer.
    pub(crate) fn finish_without_state(mut self) -> Result<Snapshot, SnapshotError> {
        self.file.flush()?;
        let SnapshotMetadata { index, term, .. } = self.metadata;
        let descriptor = SnapshotDescriptor { index, term, size: self.size, digest: !self.hasher.digest() };
        self.unfinished.finish(&descriptor)?;
        Ok(Snapshot { metadata: self.metadata, data: descriptor.encode() })
    }

    /// Completes the file without giving it a name, so that it exists only as long as the returned handle.
    pub(super) fn into_file(mut self) -> io::Result<(File, Snapshot)> {
        let descriptor = self.put_end()?;
        self.unfinished.file.rewind()?;
        Ok((
            self.unfinished.second_handle()?,
            Snapshot { metadata: self.metadata, data: descriptor.encode() },
        ))
    }

    fn put_end(&mut self) -> io::Result<SnapshotDescriptor> {
        self.put_chunk()?;
        let length = self.length.to_le_bytes();
        self.put(&0_u32.to_le_bytes())?;
        self.put(&length)?;
        self.put(&xxh3_64_with_seed(&length, self.parts).to_le_bytes())?;
        self.file.flush()?;
        Ok(SnapshotDescriptor {
            index: self.metadata.index,
            term: self.metadata.term,
            size: self.size,
            digest: self.hasher.digest(),
        })
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.has_failed {
            return Err(io::Error::other("an earlier write to the snapshot failed; begin another snapshot"));
        }
        self.hasher.update(bytes);
        self.size = self.size.saturating_add(bytes.len() as u64);
        let result = self.file.write_all(bytes).and_then(|()| self.unfinished.grown(bytes.len()));
        self.has_failed = result.is_err();
        result
    }

    fn put_part(&mut self, part: &[u8]) -> io::Result<()> {
        let len = u32::try_from(part.len()).map_err(io::Error::other)?;
        let digest = xxh3_64_with_seed(part, self.parts);
        self.put(&len.to_le_bytes())?;
        self.put(part)?;
        self.put(&digest.to_le_bytes())?;
        self.parts = self.parts.saturating_add(1);
        Ok(())
    }

    fn put_chunk(&mut self) -> io::Result<()> {
        if self.chunk.is_empty() {
            return Ok(());
        }
        let mut chunk = std::mem::take(&mut self.chunk);
        self.length = self.length.saturating_add(chunk.len() as u64);
        let result = self.put_part(&chunk);
        chunk.clear();
        self.chunk = chunk;
        result
    }
}

impl Write for SnapshotWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.chunk.len() >= CHUNK {
            self.put_chunk()?;
        }
        let taken = bytes.len().min(CHUNK - self.chunk.len());
        self.chunk.extend_from_slice(bytes.get(..taken).unwrap_or_default());
        Ok(taken)
    }

    /// Does nothing. The file is flushed when it is finished.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads and verifies the state in a snapshot file.
pub struct SnapshotState {
    file: BufReader<File>,
    descriptor: SnapshotDescriptor,
    metadata: SnapshotMetadata,
    attachment: Bytes,
    hasher: Xxh3,
    size: u64,
    length: u64,
    parts: u64,
    chunk: Bytes,
    ended: bool,
}

impl fmt::Debug for SnapshotState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotState")
            .field("descriptor", &self.descriptor)
            .field("size", &self.size)
            .finish()
    }
}

impl SnapshotState {
    pub(super) fn new(file: File, descriptor: SnapshotDescriptor) -> Result<SnapshotState, SnapshotError> {
        let mut state = SnapshotState {
            file: BufReader::with_capacity(CHUNK, file),
            descriptor,
            metadata: SnapshotMetadata::default(),
            attachment: Bytes::new(),
            hasher: Xxh3::new(),
            size: 0,
            length: 0,
            parts: 0,
            chunk: Bytes::new(),
            ended: false,
        };
        if state.take_array::<8>()? != *MAGIC {
            return Err(SnapshotError::Damaged("it isn't a snapshot file"));
        }
        let version = u32::from_le_bytes(state.take_array()?);
        if version != VERSION {
            return Err(if state.has_its_digest()? {
                SnapshotError::UnknownVersion(version)
            } else {
                SnapshotError::Damaged("its checksum is wrong")
            });
        }
        let len = u32::from_le_bytes(state.take_array()?);
        let head = state.take_part(len, MAX_METADATA)?;
        let head =
            wire::decode_snapshot(head).map_err(|_| SnapshotError::Damaged("its metadata is invalid"))?;
        if head.position() != descriptor.position() {
            return Err(SnapshotError::Damaged("its metadata has another position"));
        }
        (state.metadata, state.attachment) = (head.metadata, head.data);
        Ok(state)
    }

    /// Returns the snapshot's metadata, including the configuration.
    pub fn metadata(&self) -> &SnapshotMetadata {
        &self.metadata
    }

    /// Returns the bytes that were passed to [`SnapshotStore::create`](super::SnapshotStore::create).
    pub fn attachment(&self) -> &Bytes {
        &self.attachment
    }

    /// Reads and verifies the rest of the file.
    pub(crate) fn verify(self) -> Result<(), SnapshotError> {
        self.verify_with(&mut |_| ())
    }

    /// Like `verify`, and reports the size of each chunk.
    pub(crate) fn verify_with(mut self, on_read: &mut dyn FnMut(u64)) -> Result<(), SnapshotError> {
        let mut buffer = [0; 8 << 10];
        loop {
            match self
                .read(&mut buffer)
                .map_err(|error| error.downcast().unwrap_or_else(SnapshotError::Io))?
            {
                0 => return Ok(()),
                bytes => on_read(bytes as u64),
            }
        }
    }

    /// Explains why a state machine failed to read this file: the file is damaged, or else the state machine
    /// doesn't know what is in it.
    #[doc(hidden)]
    pub fn why_refused(self, error: io::Error) -> SnapshotError {
        self.verify().err().unwrap_or(SnapshotError::State(error))
    }

    /// Reads the rest of a file of any version, and compares the whole with the descriptor.
    fn has_its_digest(mut self) -> Result<bool, SnapshotError> {
        while self.size < self.descriptor.size {
            self.take_into(&mut vec![0; (self.descriptor.size - self.size).min(CHUNK as u64) as usize])?;
        }
        Ok(self.hasher.digest() == self.descriptor.digest)
    }

    fn take_into(&mut self, bytes: &mut [u8]) -> Result<(), SnapshotError> {
        self.file.read_exact(bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => SnapshotError::Damaged("it is truncated"),
            _ => SnapshotError::Io(error),
        })?;
        self.hasher.update(bytes);
        self.size = self.size.saturating_add(bytes.len() as u64);
        Ok(())
    }

    fn take_array<const N: usize>(&mut self) -> Result<[u8; N], SnapshotError> {
        let mut bytes = [0; N];
        self.take_into(&mut bytes)?;
        Ok(bytes)
    }

    fn take_part(&mut self, len: u32, limit: usize) -> Result<Bytes, SnapshotError> {
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        if len > limit {
            return Err(SnapshotError::Damaged("a part is too long"));
        }
        let mut part = vec![0; len];
        self.take_into(&mut part)?;
        let digest = u64::from_le_bytes(self.take_array()?);
        if digest != xxh3_64_with_seed(&part, self.parts) {
            return Err(SnapshotError::Damaged("a chunk has a wrong checksum"));
        }
        self.parts = self.parts.saturating_add(1);
        Ok(Bytes::from(part))
    }

    /// Reads the next chunk, or verifies the end of the file.
    fn advance(&mut self) -> Result<(), SnapshotError> {
        let len = u32::from_le_bytes(self.take_array()?);
        if len > 0 {
            self.chunk = self.take_part(len, CHUNK)?;
            self.length = self.length.saturating_add(self.chunk.len() as u64);
            return Ok(());
        }
        let length: [u8; 8] = self.take_array()?;
        let digest = u64::from_le_bytes(self.take_array()?);
        let whole = u64::from_le_bytes(length) == self.length
            && digest == xxh3_64_with_seed(&length, self.parts)
            && self.size == self.descriptor.size
            && self.hasher.digest() == self.descriptor.digest;
        if !whole {
            return Err(SnapshotError::Damaged("its length or checksum is wrong"));
        }
        self.ended = true;
        Ok(())
    }
}

impl Read for SnapshotState {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.chunk.is_empty() && !self.ended && !into.is_empty() {
            self.advance().map_err(|error| match error {
                SnapshotError::Io(error) => error,
                error => io::Error::new(io::ErrorKind::InvalidData, error),
            })?;
        }
        let taken = into.len().min(self.chunk.len());
        if let Some(place) = into.get_mut(..taken) {
            self.chunk.copy_to_slice(place);
        }
        Ok(taken)
    }
}
