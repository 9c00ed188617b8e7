//! Everything in which the operating systems differ, for this crate, raft-driver and raft-host.
//!
//! Callers keep the rules of Windows on all systems:
//!
//! - A file is synced through a handle that can write.
//! - A locked file can't be read through another handle.
//! - An open file can be renamed, replaced and removed. That needs NTFS, and Windows 10 of 2019 or later.
//! - A directory with open files can't be renamed: see [`rename_directory`].
//! - A read or write at an offset may move the file's position.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// The attempts at renaming a file that is in use, and the pause between two.
const ATTEMPTS: u32 = 100;
const PAUSE: Duration = Duration::from_millis(20);

/// Renames a file or a directory. On Windows, waits up to 2 s while another program, such as a virus scanner,
/// has it open.
///
/// # Errors
/// Returns the error of the system.
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    // Windows denies the access if the file that is in use would be replaced.
    let is_denied = |error: &io::Error| cfg!(windows) && error.kind() == io::ErrorKind::PermissionDenied;
    for _ in 1..ATTEMPTS {
        match fs::rename(&from, &to) {
            Err(error) if is_in_use(&error) || is_denied(&error) => thread::sleep(PAUSE),
            result => return result,
        }
    }
    fs::rename(from, to)
}
