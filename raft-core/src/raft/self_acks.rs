//! The node's replies to itself. Its own vote and its own entries count like those of any other voter, and
//! only once they are durable.
//!
//! They pass the term gate like any late message, because a slow disk can delay them until the term is over.
//! A single voter therefore needs no special case in elections and commits.

#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use core::hash::{Hash, Hasher};

use raft_proto::{AppendEntriesReply, Body, Index, Message, NodeId, Term, VoteReply};

use crate::queue::Queue;

/// A reply of this node to itself. It becomes a message only when it is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct SelfAck {
    pub(crate) term: Term,
    pub(crate) reply: SelfReply,
}

/// The kinds of replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum SelfReply {
    /// The log is durable up to this index.
    Accepted(Index),
    Vote,
    PreVote,
}

impl SelfAck {
    pub(crate) fn message(self, me: NodeId) -> Message {
        let body = match self.reply {
            SelfReply::Accepted(index) => Body::AppendEntriesReply(AppendEntriesReply::Accepted { index }),
            SelfReply::Vote => Body::RequestVoteReply(VoteReply::Granted),
            SelfReply::PreVote => Body::PreVoteReply(VoteReply::Granted),
        };
        Message { from: me, to: me, term: self.term, body }
    }
}

/// The replies that wait for a write. `None` on a node that never had one, as on most nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct SelfAcks(Option<Box<Waiting>>);

#[derive(Clone, Debug, Default)]
struct Waiting {
    /// The replies of the writes in flight, in the order of these writes, then those of the next write.
    list: Queue<SelfAck>,
    /// How many replies belong to the next write.
    next: u32,
}

/// Depends only on the contents, not on reserved memory.
impl Hash for SelfAcks {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.of_next_write().hash(state);
        self.iter().for_each(|ack| ack.hash(state));
    }
}

impl SelfAcks {
    /// Queues a reply that depends on the next write.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn push(&mut self, ack: SelfAck) {
        let Waiting { list, next } = &mut **self.0.get_or_insert_default();
        list.push(ack);
        *next = next.saturating_add(1);
    }

    /// Returns how many replies depend on the next write.
    #[inline]
    pub(crate) fn of_next_write(&self) -> u32 {
        self.0.as_ref().map_or(0, |queue| queue.next)
    }

    /// Assigns the queued replies to a write that is handed out now. Returns their number.
    pub(crate) fn on_write(&mut self) -> u32 {
        self.0.as_mut().map_or(0, |queue| core::mem::take(&mut queue.next))
    }

    /// Removes the oldest reply, whose write is durable.
    pub(crate) fn pop(&mut self) -> Option<SelfAck> {
        self.0.as_mut()?.list.pop_if(|_| true)
    }

    /// Returns all replies, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &SelfAck> {
        self.0.iter().flat_map(|queue| queue.list.iter())
    }

    /// Frees the memory of an empty queue.
    pub(crate) fn shrink_to_fit(&mut self) {
        self.0.take_if(|queue| queue.list.is_empty());
    }
}
