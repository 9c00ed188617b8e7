//! Limits the number of simulations that run at once, because their nodes keep files open.

use std::sync::{Condvar, Mutex, PoisonError};

use raft_disk::internal::platform::open_file_limit;

/// The share of the process's open files for each run. Its logs need about 20.
const FILES_PER_RUN: u64 = 64;

static RUNNING: Mutex<u64> = Mutex::new(0);
static ENDED: Condvar = Condvar::new();

/// The permission to run, until it is dropped.
pub(super) struct Slot(());

impl Slot {
    pub(super) fn wait() -> Slot {
        let limit = (open_file_limit().unwrap_or(u64::MAX) / FILES_PER_RUN).max(1);
        let running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
        *ENDED.wait_while(running, |running| *running >= limit).unwrap_or_else(PoisonError::into_inner) += 1;
        Slot(())
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        *RUNNING.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        ENDED.notify_all();
    }
}
