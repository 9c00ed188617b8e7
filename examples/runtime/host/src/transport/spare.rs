//! Open files that are kept for the connections between nodes.
//!
//! The clients of a service can use up all files that the process may open. Without spare ones, a connection
//! to another node that ends then can't be replaced.

use std::fs::File;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use raft_driver::internal::needs_open_files;

/// The number of spare files: enough to replace the connections of four peers at once.
const FILES: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Spare(Mutex<Vec<File>>);

impl Spare {
    /// Returns the spare files of this process. Its nodes share them, as they share its limit.
    pub(super) fn shared() -> Arc<Spare> {
        static SHARED: Mutex<Weak<Spare>> = Mutex::new(Weak::new());
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let spare = shared.upgrade().unwrap_or_default();
        *shared = Arc::downgrade(&spare);
        spare.fill();
        spare
    }

    fn files(&self) -> MutexGuard<'_, Vec<File>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the place of files that were closed, as far as possible. Call this when a connection has ended.
    pub(super) fn fill(&self) {
        let mut files = self.files();
        while files.len() < FILES
            && let Ok(file) = File::open("/dev/null")
        {
            files.push(file);
        }
    }

    /// Gives up a file if an operation failed for lack of one. Returns whether to try it again.
    pub(super) fn release(&self, error: &io::Error) -> bool {
        needs_open_files(error) && self.files().pop().is_some()
    }
}
