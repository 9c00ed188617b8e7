//! Takes writes, reads and calls to the core or to the leader, and answers their callers.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{Proposal, ProposeError, ReadMode, WriteFailure};
use raft_proto::{Index, LogPosition, NodeId};

use super::Driver;
use crate::answer::AnyWrite;
use crate::parts::forwarding::screening::Forwarded;
use crate::parts::forwarding::{CallAnswer, ReceivedCall};
use crate::parts::raft_ext::RaftExt;
use crate::protocol::relay::{Refusal, Relay};
use crate::request::admin::AdminError;
use crate::request::read::Read;
use crate::write::WriteError;

/// The approximate maximum size of a batch of proposals, in bytes.
const BATCH_BYTES: u64 = 8 << 20;

const COVERED: &str = "a snapshot from the leader replaced the log at the write's index";

/// Splits writes into batches whose encoding has at most `limit` bytes, or one command.
fn batches(writes: Vec<AnyWrite>, limit: u64) -> impl Iterator<Item = Vec<AnyWrite>> {
    let mut rest = writes.into_iter();
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let excess = rest.as_slice().iter().position(|write| {
            bytes += (size_of::<u32>() + write.command.len()) as u64;
            bytes > limit
        });
        let batch: Vec<_> = match excess {
            Some(count) => rest.by_ref().take(count.max(1)).collect(),
            None => std::mem::take(&mut rest).collect(),
        };
        (!batch.is_empty()).then_some(batch)
    })
}

/// # Writes, reads and calls
impl Driver {
    pub(crate) fn submit_any(&mut self, writes: Vec<AnyWrite>, forward: bool) {
        let leader = self.raft.other_leader().filter(|_| forward);
        let limit = leader.map_or(BATCH_BYTES, |_| self.raft.inspect().config().max_message_bytes);
        for batch in batches(writes, limit.min(BATCH_BYTES)) {
            match leader {
                Some(leader) => {
                    let (term, last) = (self.raft.term(), self.raft.inspect().last_position());
                    let after = if last.term == term { last.index } else { self.raft.commit_index() };
                    self.forwarding.forward(leader, term, after, batch, &mut self.outbox);
                }
                None => self.propose(batch),
            }
        }
    }

    fn propose(&mut self, mut batch: Vec<AnyWrite>) {
        match self.append(batch.iter_mut().map(|write| std::mem::take(&mut write.command)).collect()) {
            Ok(LogPosition { term, mut index }) => {
                for write in batch {
                    self.trace.appended(write.number, term, index);
                    self.callers.add_write(
                        &mut self.raft,
                        LogPosition::new(term, index),
                        (write.number, write.answer),
                    );
                    index = index.next();
                }
                self.delivery.on_own_write(LogPosition::new(term, index.prev()));
            }
            Err(error) => {
                for write in batch {
                    write.answer.fail(error.clone());
                }
            }
        }
    }

    /// Appends commands to this leader's log. Returns the position of the first.
    pub(super) fn append(&mut self, commands: Vec<Bytes>) -> Result<LogPosition, WriteError> {
        if self.disk.is_full() && self.raft.leads() && self.raft.inspect().transferee().is_none() {
            return Err(WriteError::DiskFull);
        }
        if !self.identify_term() {
            return Err(WriteError::NotProposed(ProposeError::NoLeader));
        }
        let proposed = self.raft.propose_batch(commands);
        if let Err(ProposeError::OverUncommittedLimit { .. }) = proposed {
            self.stages.on_closed(self.ticks);
        }
        match proposed.map_err(WriteError::NotProposed)? {
            Proposal::Appended { term, first, .. } => Ok(LogPosition::new(term, first)),
            // The driver forwards writes itself, and doesn't follow those that the core forwards.
            Proposal::Forwarded { .. } => Err(WriteError::Unknown("the write was forwarded to another node")),
        }
    }

    pub(super) fn screen(&mut self, request: Forwarded) {
        let skips_check = self.screening.skips_check(&request, &self.raft, &self.peers);
        self.screening.add(request, skips_check, &self.mailbox, &mut self.outbox);
        if skips_check {
            self.propose_checked();
        }
    }

    pub(super) fn propose_checked(&mut self) {
        self.screening.take_results(&self.mailbox);
        self.screening.on_applied(self.delivery.applied());
        while self.screening.has_passed()
            && !self.holds_forwarded_writes()
            && let Some(request) = self.screening.pop_passed()
        {
            self.propose_forwarded(request);
        }
    }

    fn propose_forwarded(&mut self, request: Forwarded) {
        let (follower, leads) = (request.from, request.is_for(&self.raft));
        let reply = request.conclude(|commands| {
            if !leads {
                return Err(Refusal::NotLeader);
            }
            let first = self.append(commands).map_err(|error| match error {
                WriteError::DiskFull => Refusal::DiskFull,
                WriteError::NotProposed(ProposeError::OverUncommittedLimit { .. }) => Refusal::Overloaded,
                _ => Refusal::NotLeader,
            })?;
            let last = self.raft.inspect().last_index();
            self.forwarding.on_proposed(follower, last);
            self.screening.on_proposed(first.index..last.next());
            Ok(first.index)
        });
        self.outbox.push((follower, reply));
    }

    pub(super) fn on_appended(&mut self, leader: NodeId, id: u64, first: Index, refused: Vec<(u32, String)>) {
        self.forwarding.on_appended(leader, id, first, refused, self.delivery.handed().index, |at, write| {
            self.delivery.on_own_write(at);
            self.callers.add_write(&mut self.raft, at, (write.number, write.answer));
        });
    }

    /// Returns whether the clients of a follower wait for a message with this commit index.
    pub(crate) fn awaits_commit(&mut self, follower: NodeId, commit: Index) -> bool {
        self.forwarding.awaits_commit(follower, commit)
    }

    /// Asks the core to confirm all reads: one request for each mode. Without
    /// [`lease_reads`](raft_core::Config::lease_reads), reads ask the other nodes.
    pub(crate) fn read(&mut self, reads: Vec<Read>) {
        let mut by_mode = BTreeMap::new();
        let leases = self.raft.inspect().config().lease_reads;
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

    /// Sends a request that isn't a command to the leader, which must be another node. The leader finds it in
    /// [`received_calls`](Driver::received_calls).
    pub(crate) fn call(&mut self, request: Bytes, answer: CallAnswer) {
        let Some(leader) = self.raft.other_leader() else {
            return drop(answer.send(Err(AdminError::NotLeader)));
        };
        self.forwarding.call(leader, |id| Relay::Call { id, request }, answer, &mut self.outbox);
    }

    /// Asks a member whether it is healthy in this group, and has applied this index. An error means that it
    /// isn't, hasn't, or can't be reached.
    pub(crate) fn poll(&mut self, member: NodeId, commit: Index, answer: CallAnswer) {
        if member == self.raft.id() {
            return drop(answer.send(self.answer_poll(commit).ok_or(AdminError::NotLeader)));
        }
        self.forwarding.call(member, |id| Relay::Poll { id, commit }, answer, &mut self.outbox);
    }

    /// Asks another node for its [`NodeHealth`](crate::health::NodeHealth), as JSON. An error means that it
    /// isn't connected.
    pub(crate) fn inquire(&mut self, node: NodeId, answer: CallAnswer) {
        self.ask(node, |id| Relay::Inquiry { id }, answer);
    }

    /// Like [`call`](Driver::call), to any other member. Fails as [`inquire`](Driver::inquire) does.
    pub(crate) fn call_member(&mut self, node: NodeId, request: Bytes, answer: CallAnswer) {
        self.ask(node, |id| Relay::MemberCall { id, request }, answer);
    }

    fn ask(&mut self, node: NodeId, relay: impl FnOnce(u64) -> Relay, answer: CallAnswer) {
        if !self.peers.is_connected(node) {
            return drop(answer.send(Err(AdminError::Unreachable(format!("node {node} can't be asked")))));
        }
        self.forwarding.call(node, relay, answer, &mut self.outbox);
    }

    pub(super) fn answer_poll(&self, commit: Index) -> Option<Bytes> {
        let is_healthy = self.diagnosis().problems().iter().all(|problem| !problem.is_fault);
        (is_healthy && self.delivery.applied() >= commit).then(Bytes::new)
    }

    /// Returns the calls that followers have sent since the last time.
    pub(crate) fn received_calls(&mut self) -> Vec<ReceivedCall> {
        self.forwarding.take_calls()
    }

    /// Answers a [`ReceivedCall`].
    pub(crate) fn reply(&mut self, to: NodeId, id: u64, reply: Bytes) {
        self.outbox.push((to, Relay::Reply { id, reply: Some(reply) }));
    }

    /// Handles that a relay has certainly not left this node, so that its callers can try again.
    pub(crate) fn unsent(&mut self, to: NodeId, relay: &Relay) {
        self.forwarding.on_unsent(to, relay);
    }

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
            let result = if answer.fail(error) { result } else { "client gone" };
            self.trace.answered(number, index, result);
        }
    }

    /// Answers the reads that have failed, or whose index is applied.
    pub(super) fn answer_reads(&mut self) {
        while let Some((batch, result)) = self.callers.next_read(self.delivery.applied()) {
            batch.into_iter().for_each(|answer| _ = answer.send(result));
        }
    }

    /// Forgets the requests whose clients no longer wait.
    pub(super) fn prune_callers(&mut self) {
        self.callers.retain_writes(|(_, answer)| !answer.is_closed());
        self.callers.retain_reads(|batch| {
            batch.retain(|answer| !answer.is_canceled());
            !batch.is_empty()
        });
        self.forwarding.prune();
        self.membership.prune();
        self.transfers.prune();
    }
}
