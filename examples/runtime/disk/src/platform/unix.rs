//! Linux, macOS and other Unix systems.

use std::ffi::OsStr;
use std::fs::{self, File, Metadata, OpenOptions, TryLockError};
use std::io;
pub use std::os::unix::fs::FileExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::io::Errno;

/// An error code for which [`needs_open_files`] is true.
#[cfg(test)]
pub(crate) const ERROR_TOO_MANY_OPEN_FILES: i32 = Errno::MFILE.raw_os_error();

/// Returns options that create a file which only its owner can read.
pub fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.mode(0o600);
    options
}

/// Hides a file from all but its owner.
pub(crate) fn restrict(file: &File) -> io::Result<()> {
    file.set_permissions(fs::Permissions::from_mode(0o600))
}

/// Creates a directory and the missing ones above it, which only their owner can enter.
pub(crate) fn create_directories(dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Opens a file or a directory for reading.
pub(crate) fn open_any(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Succeeds, because a power failure undoes nothing that was synced.
pub(crate) fn check_durability() -> io::Result<()> {
    Ok(())
}

/// Makes the names in a directory durable.
pub(crate) fn sync_directory(dir: &File) -> io::Result<()> {
    dir.sync_all()
}

/// Renames a directory. Its `open_files` keep their locks until that is done.
///
/// # Errors
/// Returns the error of the system.
pub fn rename_directory(from: &Path, to: &Path, open_files: impl Sized) -> io::Result<()> {
    fs::rename(from, to).map(|()| drop(open_files))
}

/// Takes a shared lock on a file or a directory.
pub(crate) fn try_lock_shared(file: &File) -> Result<(), TryLockError> {
    file.try_lock_shared()
}

/// Returns the device and the inode of an open file.
pub(crate) fn id_of(file: &File) -> io::Result<(u64, u64)> {
    file.metadata().map(|it| (it.dev(), it.ino()))
}

/// Returns those of the file at this path.
pub(crate) fn id_at(path: &Path) -> io::Result<(u64, u64)> {
    fs::metadata(path).map(|it| (it.dev(), it.ino()))
}

/// Returns whether the disk has blocks for the whole file.
pub(crate) fn occupies(file: &Metadata) -> bool {
    file.blocks().saturating_mul(512) >= file.len()
}

/// Extends an empty file without writing it. Returns false if that doesn't occupy the disk.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub(crate) fn allocate(file: &File, bytes: u64) -> io::Result<bool> {
    #[cfg(target_os = "linux")]
    match rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, bytes) {
        // Some file systems don't support this.
        Err(Errno::OPNOTSUPP) => {}
        Err(error) => return Err(error.into()),
        // Others, such as ZFS, only check that there is enough space.
        Ok(()) => return Ok(occupies(&file.metadata()?)),
    }
    Ok(false)
}

/// Returns the id of a path's volume, and how many more bytes a process without privileges can store there.
pub(crate) fn volume_of(path: &Path) -> Option<(u64, u64)> {
    // A file system without a fixed size reports no blocks.
    let volume = rustix::fs::statvfs(path).ok().filter(|volume| volume.f_blocks > 0)?;
    Some((fs::metadata(path).ok()?.dev(), volume.f_bavail.saturating_mul(volume.f_frsize)))
}

/// Asks the system to read a file from the disk next time, because its cache would hide damage. Given only a
/// range, Linux would keep each large folio that crosses its end.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub(crate) fn forget_cached(file: &File) {
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
}

/// Returns whether the process or the system has too many open files.
pub fn needs_open_files(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Returns false, because no other program can keep this one from reading a file.
pub(crate) fn is_in_use(_error: &io::Error) -> bool {
    false
}

/// Returns the advice for an error that shows a fault of the disk or its file system.
pub(crate) fn storage_fault(error: &io::Error) -> Option<&'static str> {
    const FILE_SYSTEM: &str = "The file system is damaged: run fsck, or replace the disk";
    match Errno::from_io_error(error)? {
        Errno::IO => Some("The disk has a fault: replace it"),
        Errno::BADMSG => Some(FILE_SYSTEM),
        #[cfg(target_os = "linux")]
        Errno::UCLEAN => Some(FILE_SYSTEM),
        _ => None,
    }
}

/// Returns the number of files that the process may open, if it is limited.
#[cfg(feature = "simulation")]
pub fn open_file_limit() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

/// Reads a clock that also runs while the machine is suspended.
pub fn uptime() -> Duration {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let clock = rustix::time::ClockId::Boottime;
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    let clock = rustix::time::ClockId::Monotonic;
    rustix::time::clock_gettime(clock).try_into().unwrap_or_default()
}

/// Replaces this process by the command, with `name` as its first argument. Returns only if that fails.
pub fn exec(command: &mut Command, name: &OsStr) -> io::Error {
    command.arg0(name).exec()
}
