//! Transfer of snapshot files between nodes.

use std::fmt;
use std::io::{self, Read, Seek, SeekFrom, Write};

use bytes::Bytes;
use raft_proto::Snapshot;
use xxhash_rust::xxh3::Xxh3;

use super::descriptor::SnapshotDescriptor;
use super::error::SnapshotError;
use super::file::{SnapshotState, SnapshotWriter};
use super::unfinished::Unfinished;
use crate::fs::volume::File;

/// Reads a file in pieces, to send it.
pub struct SnapshotReader {
    file: File,
    descriptor: SnapshotDescriptor,
    /// Unless a part was skipped.
    hasher: Option<Xxh3>,
    sent: u64,
}

impl fmt::Debug for SnapshotReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReader")
            .field("descriptor", &self.descriptor)
            .field("sent", &self.sent)
            .finish()
    }
}

impl SnapshotReader {
    pub(super) fn new(file: File, descriptor: SnapshotDescriptor) -> SnapshotReader {
        SnapshotReader { file, descriptor, hasher: Some(Xxh3::new()), sent: 0 }
    }

    /// Reads a new file that only this transfer needs. Also returns the snapshot that describes it.
    #[doc(hidden)]
    pub fn of_new(file: SnapshotWriter) -> Result<(SnapshotReader, Snapshot), SnapshotError> {
        let (file, snapshot) = file.into_file()?;
        Ok((SnapshotReader::new(file, SnapshotDescriptor::of(&snapshot)?), snapshot))
    }

    /// Reads from the disk instead of the system's cache.
    pub(crate) fn uncached(self) -> SnapshotReader {
        self.file.forget_cached();
        self
    }

    /// Skips the first bytes, because the receiver has them. It alone verifies the whole file then.
    ///
    /// # Errors
    /// Returns an error if the file can't be read from there.
    pub fn skip(&mut self, bytes: u64) -> Result<(), SnapshotError> {
        if bytes > 0 {
            self.file.seek(SeekFrom::Start(bytes))?;
            (self.hasher, self.sent) = (None, bytes);
        }
        Ok(())
    }

    /// Returns the next piece of at most `max` bytes, or `None` at the end. A file that is being read stays
    /// readable (on Unix) even if a later snapshot replaces it.
    ///
    /// # Errors
    /// Returns an error if reading fails, or if the file doesn't match its descriptor. In that case the last
    /// piece is withheld.
    pub fn next_chunk(&mut self, max: usize) -> Result<Option<Bytes>, SnapshotError> {
        let left = self.descriptor.size.saturating_sub(self.sent);
        let len = usize::try_from(left).unwrap_or(usize::MAX).min(max.max(1));
        if len == 0 {
            return Ok(None);
        }
        let mut chunk = vec![0; len];
        self.file.read_exact(&mut chunk).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => SnapshotError::Damaged("it is truncated"),
            _ => SnapshotError::Io(error),
        })?;
        self.sent = self.sent.saturating_add(len as u64);
        if let Some(hasher) = &mut self.hasher {
            hasher.update(&chunk);
            if self.sent == self.descriptor.size && hasher.digest() != self.descriptor.digest {
                return Err(SnapshotError::Damaged("its checksum is wrong"));
            }
        }
        Ok(Some(Bytes::from(chunk)))
    }
}

/// Receives a file. The file is deleted if this is dropped before [`finish`](SnapshotReceiver::finish).
pub struct SnapshotReceiver {
    unfinished: Unfinished,
    descriptor: SnapshotDescriptor,
    hasher: Xxh3,
    received: u64,
}

impl fmt::Debug for SnapshotReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReceiver")
            .field("descriptor", &self.descriptor)
            .field("received", &self.received)
            .finish()
    }
}

impl SnapshotReceiver {
    pub(super) fn new(unfinished: Unfinished, descriptor: SnapshotDescriptor) -> SnapshotReceiver {
        SnapshotReceiver { unfinished, descriptor, hasher: Xxh3::new(), received: 0 }
    }

    /// Appends the next piece.
    ///
    /// # Errors
    /// Returns an error if writing fails, or if the file becomes longer than announced.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), SnapshotError> {
        let received = self.received.saturating_add(chunk.len() as u64);
        if received > self.descriptor.size {
            return Err(SnapshotError::Damaged("it is longer than announced"));
        }
        self.unfinished.file.write_all(chunk)?;
        self.unfinished.grown(chunk.len())?;
        self.hasher.update(chunk);
        self.received = received;
        Ok(())
    }

    /// Returns the descriptor of the file.
    pub fn descriptor(&self) -> &SnapshotDescriptor {
        &self.descriptor
    }

    /// Returns the number of bytes received.
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Verifies the whole file, flushes it to disk and gives it its final name. Only then may the message
    /// with the snapshot go to the core.
    ///
    /// # Errors
    /// Returns an error if the file doesn't match its descriptor, or if the disk fails.
    pub fn finish(mut self) -> Result<SnapshotDescriptor, SnapshotError> {
        if self.received != self.descriptor.size {
            return Err(SnapshotError::Damaged("it is shorter than announced"));
        }
        if self.hasher.digest() != self.descriptor.digest {
            return Err(SnapshotError::Damaged("its checksum is wrong"));
        }
        self.unfinished.file.seek(SeekFrom::Start(0))?;
        // Also check the format, before anything relies on a file that isn't a snapshot.
        SnapshotState::new(self.unfinished.second_handle()?, self.descriptor)?.verify()?;
        self.unfinished.finish(&self.descriptor)?;
        Ok(self.descriptor)
    }
}
