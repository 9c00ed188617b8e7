//! Matches proposals and reads to their outcomes. It uses only the public interface of a node.

mod failure;

use alloc::collections::VecDeque;

use bytes::Bytes;
use raft_proto::{ConfChangeV2, Index, LogPosition};

use crate::outcome::{ForwardEnd, ForwardOutcome, Overdue};
use crate::raw_node::RawNode;
use crate::ready::Ready;
use crate::report::{ConfChangeProposal, Proposal, ReadError, ReadMode};
use crate::storage::Storage;

pub use failure::WriteFailure;

/// Starts the context of each read, to tell it from the reads that the caller requests directly.
const READ_TAG: &[u8] = b"\0pnd";

/// The writes and reads that wait for their outcome on one node. Using it is optional.
///
/// With each request you pass a value that stands for its client, such as a channel or a connection id: a `W`
/// for a write, an `R` for a read. You get that value back exactly once, with the outcome.
///
/// ```
/// use raft_core::{Committed, Pending, ReadMode};
/// # use raft_core::{Config, MemoryStorage, NodeId, RawNode};
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = NodeId::try_from(1)?;
/// # let mut node = RawNode::builder(Config::new(id, 42)).start(MemoryStorage::new_cluster([id]))?;
/// # node.campaign()?;
/// # while node.has_ready() {
/// #     let ready = node.ready();
/// #     node.storage_mut().persist(&ready)?;
/// #     node.advance(ready)?;
/// # }
///
/// let (mut pending, mut count) = (Pending::new(), 0);
/// pending.propose(&mut node, "+1".into(), "Ada");
/// pending.read(&mut node, ReadMode::Quorum, "Bob");
///
/// while node.has_ready() {
///     let ready = node.ready();
///     node.storage_mut().persist(&ready)?;
///     pending.on_ready(&ready);
///     for committed in ready.committed() {
///         match committed {
///             Committed::Entry(entry) => {
///                 count += u64::from(entry.data().is_some());
///                 if let Some(client) = pending.on_entry(entry.position()) {
///                     println!("{client} raised the count to {count}");
///                 }
///             }
///             Committed::Snapshot(snapshot) => count = u64::from_be_bytes(snapshot.data[..].try_into()?),
///         }
///     }
///     node.advance(ready)?;
/// }
/// // These come after the loop, because a refused request causes no `Ready`.
/// while let Some((client, failure)) = pending.next_failed_write() {
///     println!("{client}: {failure}");
/// }
/// while let Some((client, result)) = pending.next_read(node.applied_index()) {
///     println!("{client} reads {:?}", result.map(|()| count));
/// }
/// assert!(pending.is_empty());
/// # Ok(())
/// # }
/// ```
///
/// With [`forward_proposals`](crate::Config::forward_proposals), this works
/// [on any node](crate::guide::network#writes-on-any-node).
///
/// No request waits forever. It ends once the node has caught up with a leader, even if the cluster is idle.
/// If the node is partitioned or removed, its disk hangs, or no quorum works, the request is
/// [overdue](Overdue) after 10 to 25 election timeouts: a write then ends as unknown, and a read times out.
/// That needs only ticks and `Ready`s, so it can't help while your loop or your state machine is blocked. For
/// a timeout of your own, remove requests with [`retain_writes`](Pending::retain_writes) and
/// [`retain_reads`](Pending::retain_reads).
#[derive(Clone, Debug)]
pub struct Pending<W, R = W> {
    /// The last position that is known to be committed.
    decided: LogPosition,
    /// Sorted by index. Writes of several terms can wait for the same index.
    writes: VecDeque<(W, LogPosition)>,
    /// The writes that wait for a receipt, sorted by the node's number for them.
    forwarded: VecDeque<(W, u64)>,
    failed_writes: VecDeque<(W, WriteFailure)>,
    last_read: u64,
    /// Sorted by number.
    unconfirmed: VecDeque<(R, u64)>,
    /// Sorted by index.
    confirmed: VecDeque<(R, Index)>,
    failed_reads: VecDeque<(R, ReadError)>,
}

impl<W, R> Default for Pending<W, R> {
    fn default() -> Self {
        Pending::new()
    }
}

/// # Requests
impl<W, R> Pending<W, R> {
    /// Returns an empty set of requests. Create a new one whenever you start a node.
    pub const fn new() -> Self {
        Pending {
            decided: LogPosition::ZERO,
            writes: VecDeque::new(),
            forwarded: VecDeque::new(),
            failed_writes: VecDeque::new(),
            last_read: 0,
            unconfirmed: VecDeque::new(),
            confirmed: VecDeque::new(),
            failed_reads: VecDeque::new(),
        }
    }

    /// [Proposes](RawNode::propose) a command. Either [`on_entry`](Pending::on_entry) or
    /// [`next_failed_write`](Pending::next_failed_write) returns `client`, even if the node refuses it.
    pub fn propose<S: Storage>(&mut self, node: &mut RawNode<S>, command: Bytes, client: W) {
        match node.propose(command) {
            Ok(Proposal::Appended { term, last, .. }) => {
                self.insert_write(LogPosition::new(term, last), client)
            }
            Ok(Proposal::Forwarded { .. }) => {
                self.forwarded.push_back((client, node.inspect().last_forward()))
            }
            Err(error) => self.fail_write(client, WriteFailure::Refused(error)),
        }
    }

    /// [Proposes a membership change](RawNode::propose_conf_change). `client` returns like that of a command.
    pub fn propose_change<S: Storage>(&mut self, node: &mut RawNode<S>, change: ConfChangeV2, client: W) {
        match node.propose_conf_change(change) {
            Ok(ConfChangeProposal::Appended { term, index }) => {
                self.insert_write(LogPosition::new(term, index), client)
            }
            Ok(ConfChangeProposal::Forwarded { .. }) => {
                self.forwarded.push_back((client, node.inspect().last_forward()))
            }
            Ok(ConfChangeProposal::Refused { reason, .. }) => {
                self.fail_write(client, WriteFailure::ChangeRefused(reason))
            }
            Err(error) => self.fail_write(client, WriteFailure::Refused(error)),
        }
    }

    /// Adds a write that a leader has appended at `position`: a command of a batch, or one that you
    /// forwarded yourself. It fails at once if this node is already past that position.
    pub fn add_write<S: Storage>(&mut self, node: &mut RawNode<S>, position: LogPosition, client: W) {
        node.watch_write(position);
        self.insert_write(position, client);
    }

    fn insert_write(&mut self, position: LogPosition, client: W) {
        if let Some(failure) = WriteFailure::of(position, self.decided) {
            self.fail_write(client, failure);
        } else {
            insert_sorted(&mut self.writes, (client, position), |position| position.index);
        }
    }

    /// [Requests](RawNode::read_index) a linearizable read. [`next_read`](Pending::next_read) returns
    /// `client`, even if the node refuses it.
    ///
    /// The context of the read starts with `\0pnd`. Reads with other contexts are left to you.
    pub fn read<S: Storage>(&mut self, node: &mut RawNode<S>, mode: ReadMode, client: R) {
        self.last_read = self.last_read.wrapping_add(1);
        match node.read_index(context(self.last_read), mode) {
            Ok(()) => self.unconfirmed.push_back((client, self.last_read)),
            Err(error) => self.failed_reads.push_back((client, error)),
        }
    }
}

/// # The node's progress
impl<W, R> Pending<W, R> {
    /// Notes the events and the snapshot of a `Ready`. Call this for each one, before you apply its entries.
    pub fn on_ready(&mut self, ready: &Ready) {
        self.on_reads(ready);
        if let Some(snapshot) = &ready.snapshot {
            self.on_snapshot(snapshot.position());
        }
    }

    /// Notes all of a `Ready` but its snapshot: reads, and forwarded and overdue requests. With
    /// [`on_snapshot`](Pending::on_snapshot), it replaces [`on_ready`](Pending::on_ready) in programs that
    /// restore snapshots in the background.
    pub fn on_reads(&mut self, ready: &Ready) {
        for read in &ready.read_states {
            if let Some(client) = self.take_unconfirmed(&read.context) {
                insert_sorted(&mut self.confirmed, (client, read.index), |index| *index);
            }
        }
        for read in &ready.dropped_reads {
            if let Some(client) = self.take_unconfirmed(&read.context) {
                self.failed_reads.push_back((client, read.reason));
            }
        }
        for outcome in &ready.forwards {
            self.on_forward(outcome);
        }
        if let Some(overdue) = &ready.overdue {
            self.on_overdue(overdue);
        }
    }

    /// Notes that a snapshot from the leader replaces the entries up to `position`.
    pub fn on_snapshot(&mut self, position: LogPosition) {
        self.decided = self.decided.max(position);
        self.fail_decided_writes();
    }

    /// Notes a committed entry, and returns the client that waits for it. Send that client the result of
    /// applying the entry.
    ///
    /// Call this for every committed entry in order, **including those without a command**: the empty entry
    /// of a new leader decides all writes of earlier terms.
    #[must_use = "the client waits for its result"]
    pub fn on_entry(&mut self, position: LogPosition) -> Option<W> {
        let mut own = None;
        while let Some(failure) = self.writes.front().and_then(|(_, at)| WriteFailure::of(*at, position))
            && let Some((client, at)) = self.writes.pop_front()
        {
            if at == position && own.is_none() {
                own = Some(client);
            } else {
                self.fail_write(client, failure);
            }
        }
        let begins_term = position.term > self.decided.term;
        self.decided = self.decided.max(position);
        if begins_term {
            self.fail_decided_writes();
        }
        own
    }

    #[cold]
    fn fail_decided_writes(&mut self) {
        for (client, position) in core::mem::take(&mut self.writes) {
            self.insert_write(position, client);
        }
    }

    fn fail_write(&mut self, client: W, failure: WriteFailure) {
        self.failed_writes.push_back((client, failure));
    }

    fn on_forward(&mut self, outcome: &ForwardOutcome) {
        let Some(client) = take_numbered(&mut self.forwarded, outcome.number) else { return };
        let failure = match outcome.end {
            // One leader has appended both, so the later entry has committed the earlier.
            ForwardEnd::Appended { first } if first.term == self.decided.term && first <= self.decided => {
                WriteFailure::Applied { index: first.index }
            }
            ForwardEnd::Appended { first } => return self.insert_write(first, client),
            ForwardEnd::Refused(error) => WriteFailure::Refused(error),
            ForwardEnd::ChangeRefused(reason) => WriteFailure::ChangeRefused(reason),
            ForwardEnd::Lost => WriteFailure::Lost,
            ForwardEnd::Unknown { to } => WriteFailure::Forwarded { to },
        };
        self.fail_write(client, failure);
    }

    #[cold]
    fn on_overdue(&mut self, overdue: &Overdue) {
        let Overdue { after, through, unconfirmed_reads } = *overdue;
        for (client, position) in core::mem::take(&mut self.writes) {
            if position.index > after && position <= through {
                self.fail_write(client, WriteFailure::Unknown { index: position.index });
            } else {
                self.writes.push_back((client, position));
            }
        }
        let place = |index| self.confirmed.partition_point(|(_, awaited)| *awaited <= index);
        let late = place(after)..place(after.max(through.index));
        self.failed_reads.extend(self.confirmed.drain(late).map(|(client, _)| (client, ReadError::TimedOut)));
        if unconfirmed_reads {
            self.failed_reads
                .extend(self.unconfirmed.drain(..).map(|(client, _)| (client, ReadError::TimedOut)));
        }
    }

    fn take_unconfirmed(&mut self, context: &[u8]) -> Option<R> {
        let number = u64::from_be_bytes(context.strip_prefix(READ_TAG)?.try_into().ok()?);
        take_numbered(&mut self.unconfirmed, number)
    }
}

/// # Outcomes
impl<W, R> Pending<W, R> {
    /// Returns a write that ended without a result, which [may be done](WriteFailure) all the same. Call this
    /// until it returns `None`, in each turn of your loop. Retry in a later turn, because a node that has
    /// just refused a write would refuse it again.
    pub fn next_failed_write(&mut self) -> Option<(W, WriteFailure)> {
        self.failed_writes.pop_front()
    }

    /// Returns a read that has failed, or that you can serve from a state machine which has applied the
    /// entries up to `applied`. Call this until it returns `None`, in each turn of your loop.
    pub fn next_read(&mut self, applied: Index) -> Option<(R, Result<(), ReadError>)> {
        if self.awaited_index().is_some_and(|index| index <= applied) {
            return self.confirmed.pop_front().map(|(client, _)| (client, Ok(())));
        }
        self.failed_reads.pop_front().map(|(client, error)| (client, Err(error)))
    }

    /// Removes the writes for which `keep` returns false, for example because their clients have timed out.
    /// Their commands may still be applied.
    pub fn retain_writes(&mut self, mut keep: impl FnMut(&mut W) -> bool) {
        self.failed_writes.retain_mut(|(client, _)| keep(client));
        self.writes.retain_mut(|(client, _)| keep(client));
        self.forwarded.retain_mut(|(client, _)| keep(client));
    }

    /// Removes the reads for which `keep` returns false.
    pub fn retain_reads(&mut self, mut keep: impl FnMut(&mut R) -> bool) {
        self.failed_reads.retain_mut(|(client, _)| keep(client));
        self.confirmed.retain_mut(|(client, _)| keep(client));
        self.unconfirmed.retain_mut(|(client, _)| keep(client));
    }
}

/// # State
impl<W, R> Pending<W, R> {
    /// Returns whether all clients have been returned or removed.
    pub fn is_empty(&self) -> bool {
        self.write_count() == 0 && self.reads().next().is_none()
    }

    /// Returns the number of writes whose clients haven't been returned yet.
    pub fn write_count(&self) -> usize {
        self.writes.len().saturating_add(self.forwarded.len()).saturating_add(self.failed_writes.len())
    }

    /// Iterates over the clients of writes that haven't been returned yet.
    pub fn writes(&self) -> impl Iterator<Item = &W> {
        clients(&self.failed_writes).chain(clients(&self.writes)).chain(clients(&self.forwarded))
    }

    /// Iterates over the clients of reads that haven't been returned yet.
    pub fn reads(&self) -> impl Iterator<Item = &R> {
        clients(&self.failed_reads).chain(clients(&self.confirmed)).chain(clients(&self.unconfirmed))
    }

    /// Returns the lowest index that the state machine must apply for a confirmed read.
    pub fn awaited_index(&self) -> Option<Index> {
        self.confirmed.front().map(|(_, index)| *index)
    }

    /// Returns the context of the oldest unconfirmed read, for
    /// [`why_read_waits`](crate::Inspect::why_read_waits).
    pub fn oldest_unconfirmed(&self) -> Option<Bytes> {
        self.unconfirmed.front().map(|(_, number)| context(*number))
    }

    /// Frees unused memory, like [`RawNode::shrink_to_fit`].
    pub fn shrink_to_fit(&mut self) {
        self.writes.shrink_to_fit();
        self.forwarded.shrink_to_fit();
        self.failed_writes.shrink_to_fit();
        self.unconfirmed.shrink_to_fit();
        self.confirmed.shrink_to_fit();
        self.failed_reads.shrink_to_fit();
    }
}

fn context(number: u64) -> Bytes {
    [READ_TAG, &number.to_be_bytes()].concat().into()
}

fn clients<C, T>(queue: &VecDeque<(C, T)>) -> impl Iterator<Item = &C> {
    queue.iter().map(|(client, _)| client)
}

/// Removes a request from a queue that is sorted by number, and returns its client.
fn take_numbered<C>(queue: &mut VecDeque<(C, u64)>, number: u64) -> Option<C> {
    let at = queue.binary_search_by_key(&number, |(_, number)| *number).ok()?;
    queue.remove(at).map(|(client, _)| client)
}

/// Inserts a request after all those with the same or a lower index. That is nearly always the end.
fn insert_sorted<C, T>(queue: &mut VecDeque<(C, T)>, request: (C, T), index: impl Fn(&T) -> Index) {
    let is_earlier = |(_, other): &(C, T)| index(other) <= index(&request.1);
    if queue.back().is_none_or(is_earlier) {
        queue.push_back(request);
    } else {
        queue.insert(queue.partition_point(is_earlier), request);
    }
}
