//! Lets this user's commands find the running cluster, from any directory and terminal.
//!
//! A file in the user's home names the cluster's data directory, which has the addresses. The cluster keeps
//! the file locked, so a file without a lock is an old one. Of several clusters, the first one has the lock,
//! and the next one gets it when the first has ended.

use std::env;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::IntoRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::process::{Flock, FlockType, fcntl_getlk};

use super::layout::{self, Running};

fn place() -> Option<PathBuf> {
    let state = env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let state = state.or_else(|| Some(env::home_dir()?.join(".local/state")))?;
    Some(state.join("raft-kv").join("cluster"))
}

/// Lets commands find the cluster with this data directory until this process ends. Returns whether they do
/// already. If another cluster runs, they do once that one has ended.
///
/// # Errors
/// Returns an error if the file can't be written.
pub(super) fn announce(dir: &Path) -> io::Result<bool> {
    let path = place().ok_or_else(|| io::Error::other("this user has no home directory"))?;
    let mut content = fs::canonicalize(dir)?.into_os_string();
    // Ends the name, because the file may be longer.
    content.push("\0");
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let file = File::options().create(true).truncate(false).write(true).open(path)?;
    let write = move |mut file: File| {
        file.write_all(content.as_bytes())?;
        // The lock ends when this process closes the file, so it never does.
        let _ = file.into_raw_fd();
        Ok(())
    };
    if fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() {
        return write(file).map(|()| true);
    }
    std::thread::spawn(move || {
        fcntl_lock(&file, FlockOperation::LockExclusive)?;
        write(file)
    });
    Ok(false)
}

/// Returns the cluster that this user runs on this machine, if there is one.
pub(crate) fn running() -> Option<Running> {
    let mut file = File::open(place()?).ok()?;
    fcntl_getlk(&file, &Flock::from(FlockType::ReadLock)).ok()??;
    let mut content = Vec::new();
    file.read_to_end(&mut content).ok()?;
    let dir = content.split(|byte| *byte == 0).next()?;
    layout::addresses(Path::new(OsStr::from_bytes(dir)))
}
