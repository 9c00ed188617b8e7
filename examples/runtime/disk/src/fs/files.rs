//! Access to single files, behind traits that tests can replace.

use std::{fmt, io};

use crate::platform::{is_in_use, needs_open_files};

/// The files of a directory. Tests replace them to simulate power failures.
pub(crate) trait Files: fmt::Debug + Send + Sync {
    /// Returns the names of all files.
    fn names(&self) -> io::Result<Vec<String>>;
    /// Opens a file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Box<dyn LogFile>>;
    /// Creates a file, or replaces it, atomically and durably.
    fn create(&self, name: &str, content: &[u8]) -> io::Result<Box<dyn LogFile>>;
    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;
}

/// A file that threads can read while another one writes.
pub(crate) trait LogFile: fmt::Debug + Send + Sync {
    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Fills `out` with the bytes at this offset.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;
    /// Overwrites the bytes at this offset.
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes everything that was written durable.
    fn flush(&self) -> io::Result<()>;
    /// Sets the length, durably.
    fn truncate(&self, len: u64) -> io::Result<()>;
}

/// Returns whether a failed read is the fault of the file or the disk, and not of the process.
pub(crate) fn shows_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{OutOfMemory, PermissionDenied, ReadOnlyFilesystem};
    !needs_open_files(error)
        && !is_in_use(error)
        && !matches!(error.kind(), OutOfMemory | PermissionDenied | ReadOnlyFilesystem)
}

/// Reads a whole file. A missing file counts as empty, and unreadable pages as bytes that fail each checksum.
pub(crate) fn read_around_damage(files: &dyn Files, name: &str) -> io::Result<Vec<u8>> {
    const PAGE: usize = 4096;
    let (len, file) = match files.open(name).and_then(|file| Ok((file.len()?, file))) {
        Err(error) if shows_damage(&error) => return Ok(Vec::new()),
        opened => opened?,
    };
    let mut content = vec![0; usize::try_from(len).map_err(io::Error::other)?];
    if file.read(0, &mut content).is_err() {
        for (page, offset) in content.chunks_mut(PAGE).zip((0..).step_by(PAGE)) {
            match file.read(offset, page) {
                Err(error) if shows_damage(&error) => page.fill(u8::MAX),
                read => read?,
            }
        }
    }
    Ok(content)
}
