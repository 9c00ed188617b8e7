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

pub(crate) mod screening;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::{ProposeError, Storage};
use raft_proto::{Index, LogPosition, NodeId, Payload, Term};

use crate::oneshot;
use crate::parts::part::{Moment, Part};
use crate::protocol::relay::{Outbox, Refusal, Relay};
use crate::request::admin::AdminError;
use crate::request::write::{Write, WriteError};

/// The number of bytes of commands that may wait for the leader's first reply. Further writes are refused.
const UNANSWERED_BYTES: usize = 64 << 20;
/// The maximum number of bytes of the log in which to look for commands without a reply.
const SEARCHED_BYTES: u64 = 16 << 20;

const NO_REPLY: &str = "the write was forwarded to the leader, whose reply was lost";

/// Receives the leader's reply to a call.
pub(crate) type CallAnswer = oneshot::Sender<Result<Bytes, AdminError>>;

/// A call from a follower, to be answered with [`Driver::reply`](crate::driver::Driver::reply).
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
    /// An index that the leader's log had reached before they were sent.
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
pub(crate) struct Forwarding<T> {
    /// The id of the last request.
    last_id: u64,
    unanswered: BTreeMap<u64, Unanswered<T>>,
    unanswered_bytes: usize,
    calls: BTreeMap<u64, (NodeId, CallAnswer)>,
    received: Vec<ReceivedCall>,
    /// On the leader: the last index for which each follower's clients wait.
    awaited: BTreeMap<NodeId, Index>,
}

impl<T> Forwarding<T> {
    /// Starts with ids that follow from a random `seed`, so that a reply to an earlier process matches none.
    pub(crate) fn new(seed: u64) -> Forwarding<T> {
        Forwarding {
            last_id: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 1,
            unanswered: BTreeMap::new(),
            unanswered_bytes: 0,
            calls: BTreeMap::new(),
            received: Vec::new(),
            awaited: BTreeMap::new(),
        }
    }

    /// Returns the number of writes and calls that wait for the leader.
    pub(crate) fn len(&self) -> usize {
        self.calls.len() + self.unanswered.values().map(|batch| batch.writes.len()).sum::<usize>()
    }

    /// Returns the id up to which no write waits for the leader's first reply, and that of the last request.
    pub(crate) fn progress(&self) -> (u64, u64) {
        (self.unanswered.keys().next().map_or(self.last_id, |oldest| oldest - 1), self.last_id)
    }

    /// Wakes the group on another node, with a request whose reply is ignored.
    pub(crate) fn wake(&mut self, peer: NodeId, out: &mut Outbox) {
        self.send(peer, |id| Relay::Poll { id, commit: Index::ZERO }, out);
    }

    fn send(&mut self, to: NodeId, relay: impl FnOnce(u64) -> Relay, out: &mut Outbox) -> u64 {
        self.last_id += 1;
        out.push((to, relay(self.last_id)));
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
        let id = self.send(to, relay, out);
        self.calls.insert(id, (to, answer));
    }

    /// Sends writes to the leader of `term`, whose log is known to have reached `after`.
    pub(crate) fn forward(
        &mut self,
        leader: NodeId,
        term: Term,
        after: Index,
        writes: Vec<Write<T>>,
        out: &mut Outbox,
    ) {
        let batch = Unanswered { leader, term, after, writes };
        if self.unanswered_bytes > UNANSWERED_BYTES {
            return batch.fail(&WriteError::Overloaded);
        }
        let commands = batch.writes.iter().map(|write| write.command.clone()).collect();
        let id = self.send(leader, |id| Relay::Propose { id, term, commands }, out);
        self.unanswered_bytes += batch.bytes();
        self.unanswered.insert(id, batch);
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
        mut appended: impl FnMut(LogPosition, Write<T>),
    ) {
        let Some(batch) = self.take(leader, id) else { return };
        // Replies come in order, so the earlier ones were lost with their connection.
        for earlier in self.take_all(|other, it| other < id && it.term == batch.term) {
            earlier.fail(&WriteError::Unknown(NO_REPLY));
        }
        let (mut index, mut refused) = (first, refused.into_iter().peekable());
        for (position, write) in (0..).zip(batch.writes) {
            if let Some((_, reason)) = refused.next_if(|(refused, _)| *refused == position) {
                let reason = format!("{reason} (on the leader, node {leader}, which may need an upgrade)");
                let _ = write.answer.send(Err(WriteError::Refused(reason)));
                continue;
            }
            if index > handed {
                appended(LogPosition::new(batch.term, index), write);
            } else {
                let _ = write.answer.send(Err(WriteError::Unknown(NO_REPLY)));
            }
            index = index.next();
        }
    }

    pub(crate) fn on_refused(&mut self, leader: NodeId, id: u64, reason: Refusal) {
        let Some(batch) = self.take(leader, id) else { return };
        batch.fail(&match reason {
            Refusal::NotLeader => WriteError::NotProposed(ProposeError::NoLeader),
            Refusal::Overloaded => WriteError::Overloaded,
            Refusal::DiskFull => WriteError::DiskFull,
        });
    }

    pub(crate) fn on_unsent(&mut self, to: NodeId, relay: &Relay) {
        match relay {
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
    pub(crate) fn outdated(&mut self, end: LogPosition, log: &impl Storage) {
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
    pub(crate) fn on_lost(&mut self, peer: NodeId) {
        self.awaited.remove(&peer);
        let lost: Vec<u64> =
            self.calls.iter().filter(|(_, (to, _))| *to == peer).map(|(id, _)| *id).collect();
        for id in lost {
            self.end_call(peer, id, Err(AdminError::Unknown("the connection to the leader was lost")));
        }
    }

    pub(crate) fn end_call(&mut self, leader: NodeId, id: u64, result: Result<Bytes, AdminError>) {
        if self.calls.get(&id).is_some_and(|(to, _)| *to == leader)
            && let Some((_, answer)) = self.calls.remove(&id)
        {
            let _ = answer.send(result);
        }
    }

    /// Forgets requests whose clients no longer wait.
    pub(crate) fn prune(&mut self) {
        self.take_all(|_, batch| batch.writes.iter().all(|write| write.answer.is_closed()));
        self.calls.retain(|_, (_, answer)| !answer.is_closed());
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

impl<T> Part for Forwarding<T> {
    fn needs_ticks(&self, _: &Moment) -> bool {
        self.len() > 0
    }
}

#[cfg(test)]
mod tests {
    use raft_core::MemoryStorage;
    use raft_proto::Entry;

    use super::*;
    use crate::fixtures::id;
    use crate::request::write::Applied;

    const TERM: Term = Term::new(1);

    /// Forwards each byte as a command to node 2, in one batch.
    fn forward(
        part: &mut Forwarding<()>,
        commands: &[u8],
    ) -> Vec<oneshot::Receiver<Result<Applied<()>, WriteError>>> {
        let write = |command: &u8| {
            let (answer, outcome) = oneshot::channel();
            (Write { number: 0, command: vec![*command].into(), answer }, outcome)
        };
        let (writes, outcomes) = commands.iter().map(write).unzip();
        part.forward(id(2), TERM, Index::ZERO, writes, &mut Outbox::new());
        outcomes
    }

    #[test]
    fn a_reply_places_the_accepted_writes_and_ends_the_earlier_batches() {
        let (mut part, mut placed) = (Forwarding::new(0), Vec::new());
        let [mut earlier, mut answered, _later] = [b"abc", b"def", b"ghi"].map(|it| forward(&mut part, it));
        part.on_refused(id(3), 2, Refusal::DiskFull);
        assert_eq!((part.len(), part.progress()), (9, (0, 3)), "node 3 wasn't asked");
        let (first, refused) = (Index::new(5), vec![(1, String::new())]);
        part.on_appended(id(2), 2, first, refused, first, |at, it| placed.push((at.index, it.command[0])));
        assert!(matches!(earlier[0].try_recv(), Ok(Err(WriteError::Unknown(_)))));
        assert!(matches!(answered[0].try_recv(), Ok(Err(WriteError::Unknown(_)))), "it is applied already");
        assert!(matches!(answered[1].try_recv(), Ok(Err(WriteError::Refused(_)))));
        assert_eq!((placed, part.progress(), part.unanswered_bytes), (vec![(first.next(), b'f')], (2, 3), 3));
    }

    #[test]
    fn a_later_term_supersedes_only_the_commands_that_the_log_lacks() {
        let (mut part, mut log) = (Forwarding::new(0), MemoryStorage::new_cluster([id(1)]));
        let mut outcomes = forward(&mut part, b"ab");
        log.append(&vec![Entry::normal(TERM, Index::new(1), Bytes::from("a"))].into()).unwrap();
        for (term, waiting) in [(1, 2), (2, 0)] {
            part.outdated(LogPosition::new(Term::new(term), Index::new(2)), &log);
            assert_eq!(part.len(), waiting);
        }
        assert!(matches!(outcomes[0].try_recv(), Ok(Err(WriteError::Unknown(_)))));
        assert!(matches!(outcomes[1].try_recv(), Ok(Err(WriteError::Superseded { .. }))));
    }

    #[test]
    fn a_refusal_ends_its_batch_with_the_reason() {
        let mut part = Forwarding::new(0);
        let mut outcomes = forward(&mut part, b"a");
        part.on_refused(id(2), 1, Refusal::DiskFull);
        assert!(matches!(outcomes[0].try_recv(), Ok(Err(WriteError::DiskFull))));
    }

    #[test]
    fn a_follower_awaits_each_commit_up_to_that_of_its_last_write() {
        let mut part = Forwarding::<()>::new(0);
        part.on_proposed(id(2), Index::new(5));
        assert_eq!([4, 5, 6].map(|commit| part.awaits_commit(id(2), commit.into())), [true, true, false]);
    }
}
