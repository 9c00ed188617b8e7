//! Sends a follower's writes and calls to the leader.
//!
//! ```text
//!   follower                                   leader of term T
//!   Propose: T, commands               ──►     checks and appends them, if it still leads T
//!   waits for these positions          ◄──     Appended: the first index
//!   answers from its own state machine ◄──     the entries, and their commit index
//! ```
//!
//! From `Appended` on, the write waits like one on the leader. If that reply never comes, the commands can
//! still only be in entries of term T. So their fate is sealed when an entry of a later term is committed: a
//! command that isn't in the log before that entry will never be applied.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::{ProposeError, RoleKind, Storage};
use raft_proto::{Index, LogPosition, NodeId, Payload, Term};

use super::screening::Forwarded;
use super::{AdminError, Driver};
use crate::machine::Machine;
use crate::oneshot;
use crate::protocol::relay::{Refusal, Relay};
use crate::request::write::{Write, WriteError};

/// The number of bytes of commands that may wait for the leader's first reply. Further writes are refused.
const UNANSWERED_BYTES: usize = 64 << 20;
/// The maximum number of bytes of the log in which to look for commands without a reply.
const SEARCHED_BYTES: u64 = 16 << 20;

const NO_REPLY: &str = "the write was forwarded to the leader, whose reply was lost";

/// Receives the leader's reply to a call.
type CallAnswer = oneshot::Sender<Result<Bytes, AdminError>>;

/// A call from a follower, to be answered with [`Driver::reply`].
#[derive(Debug)]
#[non_exhaustive]
pub struct ReceivedCall {
    /// The follower.
    pub from: NodeId,
    /// The number that the follower has given the call.
    pub id: u64,
    /// The request.
    pub request: Bytes,
}

/// Writes that wait for the leader's first reply.
struct Unanswered<T> {
    leader: NodeId,
    term: Term,
    /// An index that was committed before they were sent.
    after: Index,
    writes: Vec<Write<T>>,
}

impl<T> Unanswered<T> {
    fn bytes(&self) -> usize {
        self.writes.iter().map(|write| write.command.len()).sum()
    }

    fn fail(self, error: &WriteError) {
        self.writes.into_iter().for_each(|write| drop(write.answer.send(Err(error.clone()))));
    }
}

/// The requests between this node and its leader, or its followers.
pub(super) struct Forwarding<T> {
    /// The id of the last request.
    last_id: u64,
    unanswered: BTreeMap<u64, Unanswered<T>>,
    unanswered_bytes: usize,
    calls: BTreeMap<u64, (NodeId, CallAnswer)>,
    outbox: Vec<(NodeId, Relay)>,
    received: Vec<ReceivedCall>,
    /// On the leader: the last index for which each follower's clients wait.
    awaited: BTreeMap<NodeId, Index>,
}

impl<T> Forwarding<T> {
    /// Starts with ids that follow from a random `seed`, so that a reply to an earlier process matches none.
    pub(super) fn new(seed: u64) -> Forwarding<T> {
        Forwarding {
            last_id: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 1,
            unanswered: BTreeMap::new(),
            unanswered_bytes: 0,
            calls: BTreeMap::new(),
            outbox: Vec::new(),
            received: Vec::new(),
            awaited: BTreeMap::new(),
        }
    }

    /// Returns the number of writes and calls that wait for the leader.
    pub(super) fn len(&self) -> usize {
        self.calls.len() + self.unanswered.values().map(|batch| batch.writes.len()).sum::<usize>()
    }

    /// Queues a relay that needs no reply.
    pub(super) fn post(&mut self, to: NodeId, relay: Relay) {
        self.outbox.push((to, relay));
    }

    /// Returns the id up to which no write waits for the leader's first reply, and that of the last request.
    pub(super) fn progress(&self) -> (u64, u64) {
        (self.unanswered.keys().next().map_or(self.last_id, |oldest| oldest - 1), self.last_id)
    }

    /// Wakes the group on another node, with a request whose reply is ignored.
    pub(super) fn wake(&mut self, peer: NodeId) {
        self.send(peer, |id| Relay::Poll { id, commit: Index::ZERO });
    }

    fn send(&mut self, to: NodeId, relay: impl FnOnce(u64) -> Relay) -> u64 {
        self.last_id += 1;
        self.outbox.push((to, relay(self.last_id)));
        self.last_id
    }

    /// Sends writes to the leader of `term`. `commit` is this node's commit index.
    pub(super) fn forward(&mut self, leader: NodeId, term: Term, commit: Index, writes: Vec<Write<T>>) {
        let batch = Unanswered { leader, term, after: commit, writes };
        if self.unanswered_bytes > UNANSWERED_BYTES {
            return batch.fail(&WriteError::Overloaded);
        }
        let commands = batch.writes.iter().map(|write| write.command.clone()).collect();
        let id = self.send(leader, |id| Relay::Propose { id, term, commands });
        self.unanswered_bytes += batch.bytes();
        self.unanswered.insert(id, batch);
    }

    /// Removes the batch with this id, if it was sent to `leader`.
    fn take(&mut self, leader: NodeId, id: u64) -> Option<Unanswered<T>> {
        self.unanswered.get(&id).filter(|batch| batch.leader == leader)?;
        self.unanswered.remove(&id).inspect(|batch| self.unanswered_bytes -= batch.bytes())
    }

    fn take_all(&mut self, condition: impl Fn(u64, &Unanswered<T>) -> bool) -> Vec<Unanswered<T>> {
        let found = self.unanswered.iter().filter(|(id, batch)| condition(**id, batch));
        let found: Vec<_> = found.map(|(id, batch)| (batch.leader, *id)).collect();
        found.into_iter().filter_map(|(leader, id)| self.take(leader, id)).collect()
    }

    /// Decides the writes of earlier terms, now that this entry is committed.
    pub(super) fn outdated(&mut self, end: LogPosition, log: &impl Storage) {
        let batches = self.take_all(|_, batch| batch.term < end.term);
        let Some(after) = batches.iter().map(|batch| batch.after).min() else { return };
        let committed = commands_between(log, after, end.index);
        for write in batches.into_iter().flat_map(|batch| batch.writes) {
            // An equal command may be this write or another client's.
            let is_absent = committed.as_ref().is_some_and(|committed| !committed.contains(&write.command));
            let superseded = WriteError::Superseded { term: end.term, index: end.index };
            let _ =
                write.answer.send(Err(if is_absent { superseded } else { WriteError::Unknown(NO_REPLY) }));
        }
    }

    /// Handles that a connection to or from this node has ended, so that replies may be lost.
    pub(super) fn on_lost(&mut self, peer: NodeId) {
        self.awaited.remove(&peer);
        let lost: Vec<u64> =
            self.calls.iter().filter(|(_, (to, _))| *to == peer).map(|(id, _)| *id).collect();
        for id in lost {
            self.end_call(peer, id, Err(AdminError::Unknown("the connection to the leader was lost")));
        }
    }

    fn end_call(&mut self, leader: NodeId, id: u64, result: Result<Bytes, AdminError>) {
        if self.calls.get(&id).is_some_and(|(to, _)| *to == leader)
            && let Some((_, answer)) = self.calls.remove(&id)
        {
            let _ = answer.send(result);
        }
    }

    /// Forgets requests whose clients no longer wait.
    pub(super) fn prune(&mut self) {
        self.take_all(|_, batch| batch.writes.iter().all(|write| write.answer.is_closed()));
        self.calls.retain(|_, (_, answer)| !answer.is_closed());
    }
}

/// Returns the commands after one index and before another, or `None` if the log no longer has them all or
/// they are too many.
fn commands_between(log: &impl Storage, after: Index, before: Index) -> Option<BTreeSet<Bytes>> {
    let (mut commands, mut next, mut left) = (BTreeSet::new(), after.next(), SEARCHED_BYTES);
    // A snapshot may end in the middle of a term, and takes the place of the entry at `before`.
    log.first_index().ok().filter(|first| *first <= next)?;
    while next < before {
        let entries = log.entries(next..before, left).ok()?;
        next = entries.last()?.index.next();
        for entry in &entries {
            left = left.checked_sub(entry.encoded_len())?;
            if let Payload::Normal(command) = &entry.payload {
                commands.insert(command.clone());
            }
        }
    }
    Some(commands)
}

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Sends a request that isn't a command to the leader, which must be another node. The leader finds it in
    /// [`received_calls`](Driver::received_calls).
    pub fn call(&mut self, request: Bytes, answer: CallAnswer) {
        self.wake();
        let Some(leader) = self.other_leader() else { return drop(answer.send(Err(AdminError::NotLeader))) };
        let id = self.forwarding.send(leader, |id| Relay::Call { id, request });
        self.forwarding.calls.insert(id, (leader, answer));
    }

    /// Asks a member whether it is healthy in this group, and has applied this index. An error means that it
    /// isn't, hasn't, or can't be reached.
    pub fn poll(&mut self, member: NodeId, commit: Index, answer: CallAnswer) {
        if member == self.raft.id() {
            return drop(answer.send(self.answer_poll(commit).ok_or(AdminError::NotLeader)));
        }
        let id = self.forwarding.send(member, |id| Relay::Poll { id, commit });
        self.forwarding.calls.insert(id, (member, answer));
    }

    /// Asks another node for its [`NodeHealth`](crate::health::NodeHealth), as JSON. An error means that it
    /// isn't connected, or has version 0 of the [protocol](super::PROTOCOL).
    pub fn inquire(&mut self, node: NodeId, answer: CallAnswer) {
        self.ask(node, |id| Relay::Inquiry { id }, answer);
    }

    /// Like [`call`](Driver::call), to any other member. Fails as [`inquire`](Driver::inquire) does.
    pub fn call_member(&mut self, node: NodeId, request: Bytes, answer: CallAnswer) {
        self.ask(node, |id| Relay::MemberCall { id, request }, answer);
    }

    fn ask(&mut self, node: NodeId, relay: impl FnOnce(u64) -> Relay, answer: CallAnswer) {
        if self.protocol_of(node) == 0 || !self.peers.connected.contains(&node) {
            return drop(answer.send(Err(AdminError::Unreachable(format!("node {node} can't be asked")))));
        }
        let id = self.forwarding.send(node, relay);
        self.forwarding.calls.insert(id, (node, answer));
    }

    fn answer_poll(&self, commit: Index) -> Option<Bytes> {
        let is_healthy = self.problems().iter().all(|problem| !problem.is_fault);
        (is_healthy && self.delivery.applied >= commit).then(Bytes::new)
    }

    /// Returns the calls that followers have sent since the last time.
    pub fn received_calls(&mut self) -> Vec<ReceivedCall> {
        std::mem::take(&mut self.forwarding.received)
    }

    /// Answers a [`ReceivedCall`].
    pub fn reply(&mut self, to: NodeId, id: u64, reply: Bytes) {
        self.forwarding.outbox.push((to, Relay::Reply { id, reply: Some(reply) }));
    }

    /// Returns the relays to send. Send them before the messages of the next `work`, through the same
    /// connection as entries.
    pub fn relays(&mut self) -> Vec<(NodeId, Relay)> {
        self.take_checked();
        self.begin_comparisons();
        std::mem::take(&mut self.forwarding.outbox)
    }

    /// Handles that a relay has certainly not left this node, so that its callers can try again.
    pub fn unsent(&mut self, to: NodeId, relay: &Relay) {
        match relay {
            Relay::Propose { id, .. } => {
                self.forwarding
                    .take(to, *id)
                    .into_iter()
                    .for_each(|it| it.fail(&WriteError::NotProposed(ProposeError::NoLeader)));
            }
            Relay::Call { id, .. }
            | Relay::Poll { id, .. }
            | Relay::MemberCall { id, .. }
            | Relay::Inquiry { id } => self.forwarding.end_call(to, *id, Err(AdminError::NotLeader)),
            Relay::Appended { .. }
            | Relay::Screened { .. }
            | Relay::Refused { .. }
            | Relay::Reply { .. }
            | Relay::Compare(_)
            | Relay::Groups(_)
            | Relay::ListGroups
            | Relay::Report(_) => {}
        }
    }

    /// Handles a relay from another node.
    pub fn on_relay(&mut self, from: NodeId, relay: Relay) {
        if !matches!(relay, Relay::Report(_) | Relay::Compare(_)) {
            self.wake();
        }
        match relay {
            Relay::Compare(comparison) => self.on_comparison(from, comparison),
            Relay::Report(report) => self.on_report(from, report),
            Relay::Propose { id, term, commands } => self.screen(Forwarded { from, id, term, commands }),
            Relay::Appended { id, first } => self.on_appended(from, id, first, Vec::new()),
            Relay::Screened { id, first, refused } => self.on_appended(from, id, first, refused),
            Relay::Refused { id, reason } => {
                let error = match reason {
                    Refusal::NotLeader => WriteError::NotProposed(ProposeError::NoLeader),
                    Refusal::Overloaded => WriteError::Overloaded,
                    Refusal::DiskFull => WriteError::DiskFull,
                };
                self.forwarding.take(from, id).into_iter().for_each(|batch| batch.fail(&error));
            }
            Relay::Call { id, request } if self.leads(from) => {
                self.forwarding.received.push(ReceivedCall { from, id, request });
            }
            Relay::Groups(facts) => self.on_groups(from, *facts),
            Relay::ListGroups => self.forwarding.post(from, Relay::Groups(Box::new(self.groups().settled()))),
            Relay::MemberCall { id, request } if self.raft.membership().contains(from) => {
                self.forwarding.received.push(ReceivedCall { from, id, request });
            }
            Relay::Call { id, .. } | Relay::MemberCall { id, .. } => {
                self.forwarding.outbox.push((from, Relay::Reply { id, reply: None }))
            }
            Relay::Poll { id, commit } => {
                self.forwarding.outbox.push((from, Relay::Reply { id, reply: self.answer_poll(commit) }));
            }
            Relay::Inquiry { id } => {
                self.reply(from, id, serde_json::to_vec(&self.health()).unwrap_or_default().into());
            }
            Relay::Reply { id, reply } => {
                self.forwarding.end_call(from, id, reply.ok_or(AdminError::NotLeader));
            }
        }
    }

    /// Returns whether this node is the leader of another one. A node that was removed would never learn the
    /// outcome.
    pub(super) fn leads(&self, follower: NodeId) -> bool {
        self.raft.role() == RoleKind::Leader && self.raft.peer(follower).is_some()
    }

    pub(super) fn propose_for(
        &mut self,
        follower: NodeId,
        term: Term,
        commands: Vec<Bytes>,
    ) -> Result<Index, Refusal> {
        if !self.leads(follower) || self.raft.term() != term {
            return Err(Refusal::NotLeader);
        }
        let first = self.append(commands).map_err(|error| match error {
            WriteError::DiskFull => Refusal::DiskFull,
            WriteError::NotProposed(ProposeError::OverUncommittedLimit { .. }) => Refusal::Overloaded,
            _ => Refusal::NotLeader,
        })?;
        self.forwarding.awaited.insert(follower, self.raft.last_index());
        Ok(first.index)
    }

    fn on_appended(&mut self, leader: NodeId, id: u64, first: Index, refused: Vec<(u32, String)>) {
        let Some(batch) = self.forwarding.take(leader, id) else { return };
        // Replies come in order, so the earlier ones were lost with their connection.
        for earlier in self.forwarding.take_all(|other, it| other < id && it.term == batch.term) {
            earlier.fail(&WriteError::Unknown(NO_REPLY));
        }
        let (mut index, mut refused) = (first, refused.into_iter().peekable());
        for (position, write) in (0..).zip(batch.writes) {
            if let Some((_, reason)) = refused.next_if(|(refused, _)| *refused == position) {
                let reason = format!("{reason} (on the leader, node {leader}, which may need an upgrade)");
                let _ = write.answer.send(Err(WriteError::Refused(reason)));
                continue;
            }
            if index > self.delivery.handed.index {
                self.callers.add_write(LogPosition::new(batch.term, index), (write.number, write.answer));
            } else {
                let _ = write.answer.send(Err(WriteError::Unknown(NO_REPLY)));
            }
            index = index.next();
        }
    }

    /// Returns whether the clients of a follower wait for a message with this commit index.
    #[doc(hidden)]
    pub fn awaits_commit(&mut self, follower: NodeId, commit: Index) -> bool {
        let awaited = self.forwarding.awaited.get(&follower).copied();
        if awaited.is_some_and(|index| index <= commit) {
            self.forwarding.awaited.remove(&follower);
        }
        awaited.is_some()
    }

    pub(super) fn other_leader(&self) -> Option<NodeId> {
        self.raft.leader().filter(|leader| *leader != self.raft.id())
    }
}
