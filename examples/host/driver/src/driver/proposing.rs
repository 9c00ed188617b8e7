//! Turns the writes and reads of clients into requests to the core.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{Proposal, ProposeError, ReadMode, RoleKind, Storage};
use raft_proto::LogPosition;

use super::{Driver, Read};
use crate::machine::Machine;
use crate::request::write::{Write, WriteError};

/// The approximate maximum size of a batch of proposals, in bytes.
const BATCH_BYTES: usize = 8 << 20;

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Proposes all writes that the state machine's `check` accepts, normally as one batch. Large batches are
    /// split, so that the limit on uncommitted bytes refuses only the part that exceeds it.
    pub fn write(&mut self, writes: Vec<Write<M::Output>>) {
        let checked = writes.into_iter().filter_map(|write| match self.machine.check(&write.command) {
            Ok(()) => Some(write),
            Err(refusal) => write.answer.send(Err(refusal)).ok().and(None),
        });
        self.submit(checked.collect(), false);
    }

    /// Proposes writes that have passed [`Shared::check`](super::Shared::check). If another node leads,
    /// `forward` sends them there in [`relays`](Driver::relays), and this node answers once it has applied
    /// them.
    ///
    /// Check every command, because a committed one that fails the check stops all nodes.
    pub fn submit(&mut self, mut writes: Vec<Write<M::Output>>, forward: bool) {
        self.wake();
        while !writes.is_empty() {
            let mut bytes = 0;
            let last = writes.iter().position(|write| {
                bytes += write.command.len();
                bytes >= BATCH_BYTES
            });
            let rest = writes.split_off(last.map_or(writes.len(), |last| last + 1));
            let batch = std::mem::replace(&mut writes, rest);
            match self.other_leader().filter(|_| forward) {
                Some(leader) => {
                    self.forwarding.forward(leader, self.raft.term(), self.raft.commit_index(), batch)
                }
                None => self.propose(batch),
            }
        }
    }

    fn propose(&mut self, batch: Vec<Write<M::Output>>) {
        match self.append(batch.iter().map(|write| write.command.clone()).collect()) {
            Ok(LogPosition { term, mut index }) => {
                for write in batch {
                    self.trace.appended(write.number, term, index);
                    self.callers.add_write(LogPosition::new(term, index), (write.number, write.answer));
                    index = index.next();
                }
            }
            Err(error) => batch.into_iter().for_each(|write| drop(write.answer.send(Err(error.clone())))),
        }
    }

    /// Appends commands to this leader's log. Returns the position of the first.
    pub(super) fn append(&mut self, commands: Vec<Bytes>) -> Result<LogPosition, WriteError> {
        if self.disk.is_full() && self.raft.role() == RoleKind::Leader && self.raft.transferee().is_none() {
            return Err(WriteError::DiskFull);
        }
        if !self.identify_term() {
            return Err(WriteError::NotProposed(ProposeError::NoLeader));
        }
        match self.raft.propose_batch(commands).map_err(WriteError::NotProposed)? {
            Proposal::Appended { term, first, .. } => Ok(LogPosition::new(term, first)),
            // The core doesn't say what becomes of a proposal that it forwards.
            Proposal::Forwarded { .. } => Err(WriteError::Unknown("the write was forwarded to another node")),
        }
    }

    /// Asks the core to confirm all reads: one request for each mode. Without
    /// [`lease_reads`](raft_core::Config::lease_reads), reads ask the other nodes.
    pub fn read(&mut self, reads: Vec<Read>) {
        self.wake();
        let mut by_mode = BTreeMap::new();
        let leases = self.raft.config().lease_reads;
        for read in reads {
            let lease = leases && read.mode == ReadMode::Lease;
            by_mode.entry(lease).or_insert_with(Vec::new).push(read.answer);
        }
        for (lease, batch) in by_mode {
            let mode = if lease { ReadMode::Lease } else { ReadMode::Quorum };
            self.callers.read(&mut self.raft, mode, batch);
        }
        self.answer_reads();
    }
}
