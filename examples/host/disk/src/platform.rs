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

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;
