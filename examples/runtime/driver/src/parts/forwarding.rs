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
//!
//! A `Node` remembers its replies, so its followers repeat a batch that is lost or whose reply is. Meanwhile
//! they keep the [outputs] that may be the batch's. A late reply is no evidence of a loss, and copies of what
//! is merely slow would keep a link full. So the leader must have answered a later request. If none is in
//! flight, the follower sends a *probe*: a batch without commands, which the leader refuses in its turn.
//!
//! The core's own forwarding doesn't suffice, because it neither repeats batches nor checks commands on the
//! leader, and carries no administrative calls.

mod backoff;
mod outputs;
pub(crate) mod screening;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::{ProposeError, Storage};
use raft_proto::{Index, LogPosition, NodeId, Payload, Term};

use self::backoff::{Backoff, Probing};
pub(crate) use self::outputs::OutputMemory;
use futures_channel::oneshot;

use self::outputs::Outputs;
use crate::answer::{Answer, AnyWrite};
use crate::machine::{Envelope, OutputType};
use crate::parts::part::{Moment, Part};
use crate::parts::peers::Peers;
use crate::protocol::relay::{Outbox, Refusal, Relay};
use crate::request::admin::AdminError;
use crate::write::WriteError;

/// The number of bytes of commands that may wait for the leader's first reply. Further writes are refused.
const UNANSWERED_BYTES: usize = 64 << 20;
/// The bytes of earlier batches that postpone a repetition, because the batch may be queued behind them.
const BYTES_AHEAD: usize = 512 << 10;
/// The bytes of a batch that is sent in place of a probe, because it costs little more.
const SMALL_BATCH: usize = 256;
/// The maximum number of bytes of the log in which to look for commands without a reply.
const SEARCHED_BYTES: u64 = 16 << 20;

/// The election timeouts after which a reply is no longer expected.
const REPLY_TIMEOUTS: u64 = 2;
/// The longest pause between two probes, in election timeouts.
const MAX_PROBE_TIMEOUTS: u64 = 4;

const NO_REPLY: &str = "the write was forwarded to the leader, whose reply was lost";

/// Receives the leader's reply to a call.
pub(crate) type CallAnswer = oneshot::Sender<Result<Bytes, AdminError>>;

/// A call from a follower, to be answered with [`Driver::reply`](crate::driver::Driver::reply).
#[derive(Debug)]
#[non_exhaustive]
pub(crate) struct ReceivedCall {
    /// The follower.
    pub from: NodeId,
    /// The number that the follower has given the call.
    pub id: u64,
    /// The request.
    pub request: Bytes,
}

/// Writes that wait for the leader's first reply.
struct Unanswered {
    leader: NodeId,
    term: Term,
    /// An index that the leader's log had reached before they were sent.
    after: Index,
    writes: Vec<AnyWrite>,
    /// Whether the leader's present process would recognise a copy.
    is_repeatable: bool,
    /// The id of the last request when the batch or its last copy was sent.
    sent_with: u64,
    backoff: Backoff,
}

/// A request that isn't a command, and waits for its reply.
struct SentCall {
    to: NodeId,
    relay: Relay,
    answer: CallAnswer,
    backoff: Backoff,
}

impl Unanswered {
    fn relay(&self, id: u64) -> Relay {
        let commands = self.writes.iter().map(|write| write.command.clone()).collect();
        Relay::Propose { id, term: self.term, commands }
    }

    fn is_abandoned(&self) -> bool {
        self.writes.iter().all(|write| write.answer.is_closed())
    }

    /// Ends the attempts of the writes with ids, whose callers can safely make another.
    fn fail_deduplicated(&mut self) {
        for write in self.writes.iter_mut().filter(|write| !write.answer.is_closed()) {
            if Envelope::open(&write.command).is_some_and(|(envelope, _)| envelope.is_deduplicated()) {
                let answer = std::mem::replace(&mut write.answer, Answer::closed());
                answer.fail(WriteError::Unknown(NO_REPLY));
            }
        }
    }

    fn bytes(&self) -> usize {
        self.writes.iter().map(|write| write.command.len()).sum()
    }

    fn fail(self, error: &WriteError) {
        for write in self.writes {
            write.answer.fail(error.clone());
        }
    }
}

/// The requests between this node and its leader, or its followers.
pub(crate) struct Forwarding {
    /// The id of the last request.
    last_id: u64,
    unanswered: BTreeMap<u64, Unanswered>,
    /// The number of writes in these batches, and the bytes of their commands.
    unanswered_writes: usize,
    unanswered_bytes: usize,
    outputs: Outputs,
    /// The first batch that was answered since the last tick, and the last batch or probe of all.
    first_answered: Option<u64>,
    last_answered: u64,
    probing: Probing,
    calls: BTreeMap<u64, SentCall>,
    received: Vec<ReceivedCall>,
    /// On the leader: the last index for which each follower's clients wait.
    awaited: BTreeMap<NodeId, Index>,
}

impl Forwarding {
    /// Starts with ids that follow from a random `seed`, so that a reply to an earlier process matches none.
    pub(crate) fn new(seed: u64, output: OutputType, memory: OutputMemory) -> Forwarding {
        Forwarding {
            last_id: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 1,
            unanswered: BTreeMap::new(),
            unanswered_writes: 0,
            unanswered_bytes: 0,
            outputs: Outputs::new(output, memory),
            first_answered: None,
            last_answered: 0,
            probing: Probing::default(),
            calls: BTreeMap::new(),
            received: Vec::new(),
            awaited: BTreeMap::new(),
        }
    }

    /// Returns the number of writes and calls that wait for the leader.
    pub(crate) fn len(&self) -> usize {
        self.calls.len() + self.unanswered_writes
    }

    /// Returns the id up to which no write waits for the leader's first reply, and that of the last request.
    pub(crate) fn progress(&self) -> (u64, u64) {
        (self.unanswered.keys().next().map_or(self.last_id, |oldest| oldest - 1), self.last_id)
    }

    /// Wakes the group on another node, with a request whose reply is ignored.
    pub(crate) fn wake(&mut self, peer: NodeId, out: &mut Outbox) {
        out.push((peer, Relay::Poll { id: self.next_id(), commit: Index::ZERO }));
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Sends a request that isn't a command. `answer` receives the reply.
    pub(crate) fn call(
        &mut self,
        to: NodeId,
        relay: impl FnOnce(u64) -> Relay,
        answer: CallAnswer,
        out: &mut Outbox,
    ) {
        let id = self.next_id();
        let relay = relay(id);
        out.push((to, relay.clone()));
        self.calls.insert(id, SentCall { to, relay, answer, backoff: Backoff::new(0) });
    }

    /// Sends writes to the leader of `term`, whose log is known to have reached `after`.
    pub(crate) fn forward(
        &mut self,
        leader: NodeId,
        term: Term,
        after: Index,
        writes: Vec<AnyWrite>,
        out: &mut Outbox,
    ) {
        debug_assert!(!writes.is_empty(), "a batch without commands would pass for a probe");
        let bytes: usize = writes.iter().map(|write| write.command.len()).sum();
        let backoff = Backoff::new(bytes + self.unanswered_bytes.min(BYTES_AHEAD));
        let batch = Unanswered {
            leader,
            term,
            after,
            writes,
            is_repeatable: true,
            sent_with: self.last_id + 1,
            backoff,
        };
        if self.unanswered_bytes > UNANSWERED_BYTES {
            return batch.fail(&WriteError::Overloaded);
        }
        let id = self.next_id();
        out.push((leader, batch.relay(id)));
        self.unanswered_writes += batch.writes.len();
        self.unanswered_bytes += bytes;
        self.unanswered.insert(id, batch);
    }

    /// Repeats the requests that seem lost. `timeout` is the election timeout in ticks.
    pub(crate) fn tick(&mut self, timeout: u64, peers: &Peers, out: &mut Outbox) {
        debug_assert!(!self.unanswered.is_empty() || self.unanswered_bytes == 0, "bytes without a batch");
        let expected = self.unanswered.values().filter(|it| !it.backoff.is_late(REPLY_TIMEOUTS * timeout));
        self.outputs.retain_after(expected.map(|batch| batch.after).min());
        // The leader replies to later batches, so it has forgotten these.
        let last_answered = self.last_answered;
        for batch in self.take_all(|id, batch| id < last_answered && batch.backoff.is_futile()) {
            batch.fail(&WriteError::Unknown(NO_REPLY));
        }
        let first_answered = self.first_answered.take();
        let last = self.unanswered.keys().next_back().copied();
        let may_probe = self.probing.tick(last.is_some(), MAX_PROBE_TIMEOUTS * timeout);
        let (mut probe, mut has_guessed) = (None, false);
        for (&id, batch) in &mut self.unanswered {
            // The leader is still answering earlier batches, so this one may merely be queued behind them.
            if first_answered.is_some_and(|earlier| earlier < id) {
                batch.backoff.restart();
            }
            // No later reply can show that the last batch is lost, so that one needs a probe or a copy.
            let is_last = Some(batch.sent_with) >= last && may_probe;
            let seems_lost =
                batch.sent_with < self.last_answered || (is_last && batch.bytes() <= SMALL_BATCH);
            let may_repeat = batch.is_repeatable && peers.is_connected(batch.leader) && !batch.is_abandoned();
            if batch.backoff.tick(seems_lost && may_repeat) {
                has_guessed |= batch.sent_with >= self.last_answered;
                batch.sent_with = self.last_id;
                out.push((batch.leader, batch.relay(id)));
            } else if is_last && may_repeat && batch.backoff.needs_probe() {
                probe = Some((batch.leader, batch.term));
            } else if !batch.is_repeatable && batch.backoff.is_late(REPLY_TIMEOUTS * timeout) {
                batch.fail_deduplicated();
            }
        }
        if has_guessed || probe.is_some() {
            self.probing.on_probe();
        }
        if let Some((leader, term)) = probe {
            out.push((leader, Relay::Propose { id: self.next_id(), term, commands: Vec::new() }));
        }
        for SentCall { to, relay, answer, backoff } in self.calls.values_mut() {
            let is_repeatable = relay.repeatable().is_some();
            if backoff.tick(is_repeatable && !answer.is_canceled()) {
                out.push((*to, relay.clone()));
            }
        }
    }

    /// Returns where the output of a committed entry without a caller must go, if a reply may yet claim it.
    #[inline]
    pub(crate) fn keep_output(&mut self, position: LogPosition, command: &Bytes) -> Option<Answer> {
        let earlier = self.unanswered.values().take_while(|batch| batch.after < position.index);
        let begun = earlier.filter(|batch| batch.writes.first().is_some_and(|it| it.command == *command));
        self.outputs.keep(position, begun.map(|batch| batch.writes.len()).max().unwrap_or(0), command.len())
    }

    /// Returns whether callers wait for [`pass_on_outputs`](Forwarding::pass_on_outputs).
    pub(crate) fn awaits_outputs(&self) -> bool {
        self.outputs.has_claims()
    }

    pub(crate) fn pass_on_outputs(&mut self) {
        self.outputs.pass_on();
    }

    /// Handles the leader's reply to a batch, and passes on each write with its position. An entry up to
    /// `handed` has gone to the applier without its caller.
    pub(crate) fn on_appended(
        &mut self,
        leader: NodeId,
        id: u64,
        first: Index,
        refused: Vec<(u32, String)>,
        handed: Index,
        mut appended: impl FnMut(LogPosition, AnyWrite),
    ) {
        let Some(batch) = self.take_answered(leader, id) else { return };
        if !batch.is_repeatable {
            // The earlier replies are probably lost, and this node can't ask again.
            for earlier in self.take_all(|other, it| other < id && it.term == batch.term) {
                earlier.fail(&WriteError::Unknown(NO_REPLY));
            }
        }
        let (mut index, mut refused) = (first, refused.into_iter().peekable());
        for (position, write) in (0..).zip(batch.writes) {
            if let Some((_, reason)) = refused.next_if(|(refused, _)| *refused == position) {
                let reason = format!("{reason} (on the leader, node {leader}, which may need an upgrade)");
                write.answer.fail(WriteError::Refused(reason));
                continue;
            }
            let position = LogPosition::new(batch.term, index);
            if index > handed {
                appended(position, write);
            } else if let Err(answer) = self.outputs.claim(position, write.answer) {
                answer.fail(WriteError::Unknown(NO_REPLY));
            }
            index = index.next();
        }
    }

    pub(crate) fn on_refused(&mut self, leader: NodeId, id: u64, reason: Refusal) {
        // After its restart, a node refuses the copy of a batch that it may have appended before.
        if self.unanswered.get(&id).is_some_and(|it| it.backoff.has_repeated() && !it.is_repeatable) {
            return;
        }
        let Some(batch) = self.take_answered(leader, id) else { return };
        batch.fail(&match reason {
            Refusal::NotLeader => WriteError::NotProposed(ProposeError::NoLeader),
            Refusal::Overloaded => WriteError::Overloaded,
            Refusal::DiskFull => WriteError::DiskFull,
        });
    }

    pub(crate) fn on_unsent(&mut self, to: NodeId, relay: &Relay) {
        // The first copy may have arrived.
        if relay.repeatable().and_then(|id| self.backoff(id)).is_some_and(Backoff::has_repeated) {
            return;
        }
        match relay {
            // The refusal of a probe would pass for the leader's reply.
            Relay::Propose { commands, .. } if commands.is_empty() => {}
            Relay::Propose { id, .. } => self.on_refused(to, *id, Refusal::NotLeader),
            Relay::Call { id, .. }
            | Relay::Poll { id, .. }
            | Relay::MemberCall { id, .. }
            | Relay::Inquiry { id } => self.end_call(to, *id, Err(AdminError::NotLeader)),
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

    fn backoff(&self, id: u64) -> Option<&Backoff> {
        let of_batch = self.unanswered.get(&id).map(|batch| &batch.backoff);
        of_batch.or(self.calls.get(&id).map(|call| &call.backoff))
    }

    fn take_answered(&mut self, leader: NodeId, id: u64) -> Option<Unanswered> {
        // A probe has no batch. A higher id is that of an earlier process.
        if id <= self.last_id {
            self.last_answered = self.last_answered.max(id);
        }
        let batch = self.take(leader, id)?;
        self.probing.on_reply(batch.backoff.age);
        self.first_answered = Some(self.first_answered.unwrap_or(id).min(id));
        Some(batch)
    }

    /// Removes the batch with this id, if it was sent to `leader`.
    fn take(&mut self, leader: NodeId, id: u64) -> Option<Unanswered> {
        self.unanswered.get(&id).filter(|batch| batch.leader == leader)?;
        let batch = self.unanswered.remove(&id)?;
        self.unanswered_writes -= batch.writes.len();
        self.unanswered_bytes -= batch.bytes();
        Some(batch)
    }

    fn take_all(&mut self, condition: impl Fn(u64, &Unanswered) -> bool) -> Vec<Unanswered> {
        let found = self.unanswered.iter().filter(|(id, batch)| condition(**id, batch));
        let found: Vec<_> = found.map(|(id, batch)| (batch.leader, *id)).collect();
        found.into_iter().filter_map(|(leader, id)| self.take(leader, id)).collect()
    }

    /// Decides the writes of earlier terms, now that this entry is committed.
    pub(crate) fn outdated(&mut self, end: LogPosition, log: &impl Storage) {
        let batches = self.take_all(|_, batch| batch.term < end.term);
        let Some(after) = batches.iter().map(|batch| batch.after).min() else { return };
        let committed = commands_between(log, after, end.index);
        for write in batches.into_iter().flat_map(|batch| batch.writes) {
            // An equal command may be this write or another client's.
            let is_absent = committed.as_ref().is_some_and(|committed| !committed.contains(&write.command));
            let superseded = WriteError::Superseded { term: end.term, index: end.index };
            write.answer.fail(if is_absent { superseded } else { WriteError::Unknown(NO_REPLY) });
        }
    }

    /// Handles that a connection to or from this node has ended, so that replies may be lost.
    pub(crate) fn on_lost(&mut self, peer: NodeId) {
        self.awaited.remove(&peer);
        let lost: Vec<u64> =
            self.calls.iter().filter(|(_, call)| call.to == peer).map(|(id, _)| *id).collect();
        for id in lost {
            self.end_call(peer, id, Err(AdminError::Unknown("the connection to the leader was lost")));
        }
    }

    /// Handles that a node has forgotten its replies.
    pub(crate) fn on_restarted(&mut self, peer: NodeId) {
        self.on_lost(peer);
        for batch in self.unanswered.values_mut().filter(|batch| batch.leader == peer) {
            batch.is_repeatable = false;
        }
    }

    pub(crate) fn end_call(&mut self, leader: NodeId, id: u64, result: Result<Bytes, AdminError>) {
        if self.calls.get(&id).is_some_and(|call| call.to == leader)
            && let Some(SentCall { answer, .. }) = self.calls.remove(&id)
        {
            let _ = answer.send(result);
        }
    }

    /// Forgets requests whose clients no longer wait.
    pub(crate) fn prune(&mut self) {
        self.take_all(|_, batch| batch.is_abandoned());
        self.calls.retain(|_, call| !call.answer.is_canceled());
    }

    pub(crate) fn on_call(&mut self, from: NodeId, id: u64, request: Bytes) {
        self.received.push(ReceivedCall { from, id, request });
    }

    pub(crate) fn take_calls(&mut self) -> Vec<ReceivedCall> {
        std::mem::take(&mut self.received)
    }

    /// Notes that this leader has appended a follower's commands up to this index.
    pub(crate) fn on_proposed(&mut self, follower: NodeId, last: Index) {
        self.awaited.insert(follower, last);
    }

    /// Returns whether a follower's clients may wait for this commit index. An index before that of their
    /// last write counts too, because it may cover earlier writes.
    pub(crate) fn awaits_commit(&mut self, follower: NodeId, commit: Index) -> bool {
        let awaited = self.awaited.get(&follower).copied();
        if awaited.is_some_and(|index| index <= commit) {
            self.awaited.remove(&follower);
        }
        awaited.is_some()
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

impl Part for Forwarding {
    fn needs_ticks(&self, _: &Moment) -> bool {
        self.len() > 0 || !self.outputs.is_empty()
    }
}

#[cfg(test)]
mod tests;
