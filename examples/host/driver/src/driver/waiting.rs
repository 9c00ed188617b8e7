//! Answers the callers whose writes and reads the core's [`Pending`] has decided.

use raft_core::{Pending, ReadError, Storage, WriteFailure};
use raft_proto::Index;

use super::Driver;
use crate::machine::Machine;
use crate::oneshot;
use crate::request::write::{Answer, WriteError};

/// The writes that a leader has appended, with their numbers, and the batches of reads.
pub(super) type Callers<T> = Pending<(u64, Answer<T>), Vec<oneshot::Sender<Result<(), ReadError>>>>;

const COVERED: &str = "a snapshot from the leader replaced the log at the write's index";

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Answers the writes that have ended without an output.
    pub(super) fn answer_failed_writes(&mut self) {
        while let Some(((number, answer), failure)) = self.callers.next_failed_write() {
            let (index, error, result) = match failure {
                WriteFailure::Superseded { index, by } => {
                    (index, WriteError::Superseded { term: by.term, index: by.index }, "superseded")
                }
                WriteFailure::Unknown { index } => (index, WriteError::Unknown(COVERED), "unknown"),
                // The driver adds only appended writes, which fail in no other way.
                _ => (Index::ZERO, WriteError::Unknown(COVERED), "unknown"),
            };
            // A client that no longer waits was already told that the outcome is unknown.
            let result = if answer.send(Err(error)).is_ok() { result } else { "client gone" };
            self.trace.answered(number, index, result);
        }
    }

    /// Answers the reads that have failed, or whose index is applied.
    pub(super) fn answer_reads(&mut self) {
        while let Some((batch, result)) = self.callers.next_read(self.delivery.applied) {
            batch.into_iter().for_each(|answer| _ = answer.send(result));
        }
    }

    /// Forgets the requests whose clients no longer wait.
    pub(super) fn prune_callers(&mut self) {
        self.callers.retain_writes(|(_, answer)| !answer.is_closed());
        self.callers.retain_reads(|batch| {
            batch.retain(|answer| !answer.is_closed());
            !batch.is_empty()
        });
        self.forwarding.prune();
        self.admin.prune();
    }

    /// Returns the number of waiting writes and reads.
    pub fn waiting(&self) -> usize {
        self.waiting_writes() + self.waiting_reads()
    }

    pub(super) fn waiting_writes(&self) -> usize {
        self.callers.write_count() + self.forwarding.len()
    }

    pub(super) fn waiting_reads(&self) -> usize {
        self.callers.reads().map(Vec::len).sum()
    }
}
