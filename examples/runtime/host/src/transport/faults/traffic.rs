//! Records messages for an observer of the cluster.
//!
//! Both ends of a connection record a message under the same [mark](Sent::mark), which depends only on its
//! contents. So an observer of all nodes finds out when a message arrived, and nothing is added to the
//! messages themselves. Nothing is recorded while there is no observer, and only the first group has one.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use raft_driver::GroupId;
use raft_proto::{AppendEntriesReply, Body, LogPosition, Message, NodeId, VoteReply};
use xxhash_rust::xxh3::xxh3_64;

use super::links::Links;

/// The maximum number of sent messages between two calls of [`Recorder::take`].
const SENT: usize = 16;
/// The same for received ones. It is higher, so that the receiver records every message that the sender has
/// chosen.
const RECEIVED: usize = 64;
/// The rank of messages that are always recorded.
const ALWAYS: u32 = 64;

/// Messages that a node has sent and received. Of frequent kinds, only a sample.
#[derive(Debug, Default)]
pub struct Traffic {
    /// The sent messages, and those that were dropped.
    pub sent: Vec<Sent>,
    /// The marks of the received messages, and the times at which they arrived.
    pub received: Vec<(u64, Instant)>,
}

/// A message that a node has sent.
#[derive(Debug)]
pub struct Sent {
    /// Identifies the message on both ends. Equal messages have the same mark.
    pub mark: u64,
    /// The time at which it was sent.
    pub at: Instant,
    /// By how much a [fault](super::LinkFault::Delay) of the link delays it.
    pub delay: Duration,
    /// The message.
    pub message: Message,
}

#[derive(Debug, Default)]
pub(in crate::transport) struct Recorder {
    observers: AtomicUsize,
    samples: Mutex<Samples>,
}

#[derive(Debug)]
struct Samples {
    sent: Sample<Sent>,
    received: Sample<(u64, Instant)>,
}

impl Default for Samples {
    fn default() -> Samples {
        Samples { sent: Sample::new(SENT), received: Sample::new(RECEIVED) }
    }
}

impl Recorder {
    fn samples(&self) -> std::sync::MutexGuard<'_, Samples> {
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::transport) fn add_observer(&self) {
        self.observers.fetch_add(1, Ordering::Relaxed);
    }

    /// Discards the samples if this was the last observer.
    pub(in crate::transport) fn remove_observer(&self) {
        if self.observers.fetch_sub(1, Ordering::Relaxed) == 1 {
            *self.samples() = Samples::default();
        }
    }

    /// Returns the messages since the previous call.
    pub(in crate::transport) fn take(&self) -> Traffic {
        let mut samples = self.samples();
        Traffic { sent: samples.sent.take(), received: samples.received.take() }
    }

    pub(in crate::transport) fn sent(&self, group: GroupId, message: &Message, links: &Links) {
        if group == GroupId::FIRST && self.observers.load(Ordering::Relaxed) > 0 {
            let mark = mark(message, message.from);
            let delay = links.delay(message.from, message.to);
            let sent = || Sent { mark, at: Instant::now(), delay, message: message.clone() };
            self.samples().sent.add(rank(message, mark), sent);
        }
    }

    /// Records a message from this node. A transfer request names another sender.
    pub(in crate::transport) fn received(&self, group: GroupId, message: &Message, from: NodeId) {
        if group == GroupId::FIRST && self.observers.load(Ordering::Relaxed) > 0 {
            let mark = mark(message, from);
            self.samples().received.add(rank(message, mark), || (mark, Instant::now()));
        }
    }
}

/// A bounded sample. Both ends choose the same messages: if there are too many, only those of a higher rank
/// remain.
#[derive(Debug)]
struct Sample<T> {
    most: usize,
    lowest: u32,
    items: Vec<(u32, T)>,
}

impl<T> Sample<T> {
    fn new(most: usize) -> Sample<T> {
        Sample { most, lowest: 0, items: Vec::new() }
    }

    fn add(&mut self, rank: u32, item: impl FnOnce() -> T) {
        if rank < self.lowest {
            return;
        }
        self.items.push((rank, item()));
        while self.items.len() > self.most && self.lowest < ALWAYS {
            self.lowest += 1;
            self.items.retain(|(rank, _)| *rank >= self.lowest);
        }
        self.items.truncate(self.most);
    }

    fn take(&mut self) -> Vec<T> {
        self.lowest = 0;
        std::mem::take(&mut self.items).into_iter().map(|(_, item)| item).collect()
    }
}

/// Each rank has half as many messages as the previous one.
fn rank(message: &Message, mark: u64) -> u32 {
    match message.body {
        Body::Propose(_)
        | Body::AppendEntries(_)
        | Body::AppendEntriesReply(AppendEntriesReply::Accepted { .. })
        | Body::Heartbeat(_)
        | Body::HeartbeatReply(_)
        | Body::ReadIndex(_)
        | Body::ReadIndexReply(_) => mark.leading_zeros().min(ALWAYS - 1),
        _ => ALWAYS,
    }
}

/// Returns a number that depends on the contents, but doesn't read the entries.
fn mark(message: &Message, from: NodeId) -> u64 {
    let [a, b, c] = contents(&message.body);
    let kind = xxh3_64(message.body.name().as_bytes());
    let numbers = [from.get(), message.to.get(), message.term.get(), kind, a, b, c];
    let mut bytes = [0; 56];
    for (place, number) in bytes.chunks_exact_mut(8).zip(numbers) {
        place.copy_from_slice(&number.to_le_bytes());
    }
    xxh3_64(&bytes)
}

fn contents(body: &Body) -> [u64; 3] {
    let position = |at: &LogPosition| [at.index.get(), at.term.get(), 0];
    match body {
        Body::Propose(propose) => [propose.entries.len() as u64, 0, 0],
        Body::AppendEntries(append) => {
            [append.prev.index.get(), append.entries.len() as u64, append.commit.get()]
        }
        Body::AppendEntriesReply(reply) => match reply {
            AppendEntriesReply::Accepted { index } => [0, index.get(), 0],
            AppendEntriesReply::AcceptedProvisionally { index } => [1, index.get(), 0],
            AppendEntriesReply::Rejected { rejected, .. } => [2, rejected.get(), 0],
            AppendEntriesReply::SnapshotWanted { at_least } => [3, at_least.get(), 0],
        },
        Body::RequestVote(request) | Body::PreVote(request) => position(&request.last),
        Body::RequestVoteReply(reply) | Body::PreVoteReply(reply) => match reply {
            VoteReply::Granted => [0, 0, 0],
            VoteReply::Provisional => [1, 0, 0],
            VoteReply::Refused { .. } => [2, 0, 0],
        },
        Body::InstallSnapshot(install) => [install.snapshot.metadata.index.get(), 0, 0],
        Body::Heartbeat(heartbeat) => [xxh3_64(&heartbeat.context), heartbeat.commit.get(), 0],
        Body::HeartbeatReply(reply) => [xxh3_64(&reply.context), 0, 0],
        Body::TransferLeader(transfer) => [transfer.transferee.get(), 0, 0],
        Body::TimeoutNow => [0, 0, 0],
        Body::ReadIndex(read) => [read.id, 0, 0],
        Body::ReadIndexReply(reply) => [reply.id, 0, 0],
        Body::Ticket(ticket) => [ticket.number, 0, 0],
        Body::Receipt(receipt) => [receipt.number, 0, 0],
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn both_ends_choose_the_same_messages() {
        let (mut sent, mut received) = (Sample::new(SENT), Sample::new(RECEIVED));
        for number in 0..100_000_u64 {
            let mark = xxh3_64(&number.to_le_bytes());
            let rank = if number == 70_000 { ALWAYS } else { mark.leading_zeros().min(ALWAYS - 1) };
            sent.add(rank, || number);
            received.add(rank, || number);
        }
        let (sent, received) = (sent.take(), received.take());
        assert!((SENT / 4..=SENT).contains(&sent.len()), "{}", sent.len());
        assert!(sent.contains(&70_000));
        let received: BTreeSet<u64> = received.into_iter().collect();
        assert!(sent.iter().all(|number| received.contains(number)));
    }

    #[test]
    fn a_sample_is_bounded_even_if_everything_is_important() {
        let mut sample = Sample::new(10);
        (0..100).for_each(|number| sample.add(ALWAYS, || number));
        assert_eq!(sample.take(), (0..10).collect::<Vec<_>>());
        sample.add(0, || 5);
        assert_eq!(sample.take(), [5]);
    }
}
