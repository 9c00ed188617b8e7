//! Access to single files, behind traits that tests can replace.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;

/// The files of a directory. Tests replace them to simulate power failures.
pub(super) trait Files: fmt::Debug + Send + Sync {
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
pub(super) trait LogFile: fmt::Debug + Send + Sync {
    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Fills `out` with the bytes at this offset.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;
    /// Overwrites the bytes at this offset.
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes everything that was written durable.
    fn flush(&self) -> io::Result<()>;
}

impl LogFile for File {
    fn len(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(out, offset)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        super::system::write_at(self, offset, bytes)
    }

    fn flush(&self) -> io::Result<()> {
        super::system::sync_data(self)
    }
}

/// Returns whether the process or the system has too many open files.
pub fn needs_open_files(error: &io::Error) -> bool {
    use rustix::io::Errno;
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Hides a file from all but its owner.
pub(super) fn restrict(file: &File) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    file.set_permissions(fs::Permissions::from_mode(0o600))
}
