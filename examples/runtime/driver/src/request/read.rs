//! A request to read the state machine.

use futures_channel::oneshot;
use raft_core::{ReadError, ReadMode};

/// A read to confirm.
#[derive(Debug)]
pub struct Read {
    /// How to confirm it.
    pub mode: ReadMode,
    /// Receives `Ok` when the state machine may be read.
    pub answer: oneshot::Sender<Result<(), ReadError>>,
}
