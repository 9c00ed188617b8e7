//! The handle with which an observer records the messages of a running transport.

use std::fmt;
use std::sync::Arc;

use super::faults::Traffic;
use super::state::Transport;

/// Records the node's messages until it is dropped.
pub struct Recording(Arc<Transport>);

impl fmt::Debug for Recording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Recording").field(&self.0.recorder).finish()
    }
}

impl Recording {
    pub(crate) fn start(transport: Arc<Transport>) -> Recording {
        transport.recorder.add_observer();
        Recording(transport)
    }

    /// Returns the messages since the previous call. Use only one recording at a time, because they share
    /// the messages.
    pub fn take(&self) -> Traffic {
        self.0.recorder.take()
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        self.0.recorder.remove_observer();
    }
}
