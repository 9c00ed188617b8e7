//! Windows, for development only.

use std::ffi::OsStr;
use std::fs::{self, File, Metadata, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::windows::fs::{FileExt as _, OpenOptionsExt};
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// Allows opening a directory.
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;

pub(crate) const ERROR_TOO_MANY_OPEN_FILES: i32 = 4;
const ERROR_CRC: i32 = 23;
const ERROR_SHARING_VIOLATION: i32 = 32;
const ERROR_LOCK_VIOLATION: i32 = 33;
const ERROR_IO_DEVICE: i32 = 1117;
const ERROR_FILE_CORRUPT: i32 = 1392;
const ERROR_DISK_CORRUPT: i32 = 1393;
const WSAEMFILE: i32 = 10024;

/// Reads and writes at an offset, like the trait of Unix.
pub trait FileExt {
    /// Reads some bytes, and returns their number.
    fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Fills `out`, or fails.
    fn read_exact_at(&self, out: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all bytes, or fails.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
}

impl FileExt for File {
    fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize> {
        self.seek_read(out, offset)
    }

    fn read_exact_at(&self, out: &mut [u8], offset: u64) -> io::Result<()> {
        At(self, offset).read_exact(out)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        At(self, offset).write_all(bytes)
    }
}

/// A file with a position that no other thread moves.
struct At<'a>(&'a File, u64);

impl Read for At<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.0.seek_read(out, self.1).inspect(|count| self.1 += *count as u64)
    }
}

impl Write for At<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.seek_write(bytes, self.1).inspect(|count| self.1 += *count as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns options for a private file. It inherits the access rights of its directory.
pub fn private_file() -> OpenOptions {
    File::options()
}

/// Leaves the access rights that the file has inherited.
pub(crate) fn restrict(_file: &File) -> io::Result<()> {
    Ok(())
}

/// Creates a directory and the missing ones above it.
pub(crate) fn create_directories(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)
}

/// Opens a file or a directory for reading.
pub(crate) fn open_any(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

/// Fails unless this is a machine for development. A variable says so, because a program could carry a
/// setting into production.
pub(crate) fn check_durability() -> io::Result<()> {
    const WHY: &str = "Windows can't sync a directory, so a power failure could lose acknowledged writes. Use \
                       Linux in production. For development, set the environment variable RAFT_DEVELOPMENT=1";
    let is_allowed = std::env::var_os("RAFT_DEVELOPMENT").is_some_and(|value| value == "1");
    if is_allowed { Ok(()) } else { Err(io::Error::new(io::ErrorKind::Unsupported, WHY)) }
}

/// Returns at once, because Windows documents no way to sync a directory. A power failure may undo a rename.
pub(crate) fn sync_directory(_dir: &File) -> io::Result<()> {
    Ok(())
}

/// Closes the `open_files` of a directory, and renames it. That fails if another process has opened one.
///
/// # Errors
/// Returns the error of the system.
pub fn rename_directory(from: &Path, to: &Path, open_files: impl Sized) -> io::Result<()> {
    drop(open_files);
    super::rename(from, to)
}

/// Takes a shared lock on a file. A directory has no locks.
pub(crate) fn try_lock_shared(file: &File) -> Result<(), TryLockError> {
    if file.metadata().map_err(TryLockError::Error)?.is_dir() { Ok(()) } else { file.try_lock_shared() }
}

/// Returns the volume and the index of an open file.
pub(crate) fn id_of(file: &File) -> io::Result<(u64, u64)> {
    winapi_util::file::information(file).map(|it| (it.volume_serial_number(), it.file_index()))
}

/// Returns those of the file at this path.
pub(crate) fn id_at(path: &Path) -> io::Result<(u64, u64)> {
    id_of(&open_any(path)?)
}

/// Returns true, because a file is sparse only on request.
pub(crate) fn occupies(_file: &Metadata) -> bool {
    true
}

/// Extends an empty file, which occupies the disk.
pub(crate) fn allocate(file: &File, bytes: u64) -> io::Result<bool> {
    file.set_len(bytes).map(|()| true)
}

/// Returns `None`, because std can't measure a volume.
pub(crate) fn volume_of(_path: &Path) -> Option<(u64, u64)> {
    None
}

/// Leaves the file in the cache, for lack of a call that evicts it.
pub(crate) fn forget_cached(_file: &File) {}

/// Returns whether the process or the system has too many open files.
pub fn needs_open_files(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(ERROR_TOO_MANY_OPEN_FILES | WSAEMFILE))
}

/// Returns whether another program, such as a virus scanner, keeps this one from a file.
pub(crate) fn is_in_use(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(ERROR_SHARING_VIOLATION | ERROR_LOCK_VIOLATION))
}

/// Returns the advice for an error that shows a fault of the disk or its file system.
pub(crate) fn storage_fault(error: &io::Error) -> Option<&'static str> {
    match error.raw_os_error()? {
        ERROR_CRC | ERROR_IO_DEVICE => Some("The disk has a fault: replace it"),
        ERROR_FILE_CORRUPT | ERROR_DISK_CORRUPT => Some("The file system is damaged: run chkdsk"),
        _ => None,
    }
}

/// Returns the number of files that the process may open, if it is limited.
#[cfg(feature = "simulation")]
pub fn open_file_limit() -> Option<u64> {
    None
}

/// Reads the performance counter, which also runs while the machine is suspended.
pub fn uptime() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

/// Fails, because Windows can't replace a process, and a child would find its ports in use.
pub fn exec(_command: &mut Command, _name: &OsStr) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "on Windows, start the program again yourself")
}
