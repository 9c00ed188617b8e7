//! How a follower that may have forgotten promises gets full standing again.
//!
//! It sends the leader a request with a random number. The leader appends an entry, and answers with its
//! index once the other voters have secured it (see `leader/catch_up`). The follower has full standing when
//! it holds that entry. [`promises`](crate::quorum::InForce) proves that this is enough.
//!
//! The request has the form of one for a read index. So a leader that doesn't know this rule answers too,
//! with its commit index.

use alloc::boxed::Box;

use bytes::Bytes;
use raft_proto::{Body, Index, NodeId, ReadIndex, ReadIndexReply};

use super::common::Common;
use crate::report::Standing;
use crate::storage::Storage;

/// The progress of a follower that is catching up.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct CatchUp(Option<Box<Pending>>);

/// A request that the follower has made.
#[derive(Clone, Debug, Hash)]
struct Pending {
    id: u64,
    /// The tick at which the request was last sent, and the index that it reported.
    asked: Option<(u64, Index)>,
    /// The leader's answer.
    index: Option<Index>,
}

/// A follower's report in a request to catch up. The context of the request is its number, the index and
/// the flag, as three big-endian words.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Request {
    /// The index up to which the follower holds the leader's log. `None` if it doesn't report it.
    pub(crate) holds: Option<Index>,
    /// Whether the follower knows the members but no committed entry, or doesn't report that.
    pub(crate) is_founder: bool,
}

impl Request {
    /// Returns the request if this is one: its context begins with its number, which no caller knows.
    pub(crate) fn of(read: &ReadIndex) -> Option<Request> {
        let rest = read.context.strip_prefix(&read.id.to_be_bytes()).filter(|_| read.id != 0)?;
        let mut words = rest.as_chunks().0.iter().copied().map(u64::from_be_bytes);
        Some(Request { holds: words.next().map(Index::new), is_founder: words.next() != Some(0) })
    }
}

impl CatchUp {
    /// Continues to catch up, if the node has to.
    #[inline]
    pub(crate) fn proceed<S: Storage>(&mut self, common: &mut Common<S>, leader: NodeId) {
        if common.standing() == Standing::CatchingUp {
            self.ask_or_finish(common, leader);
        }
    }

    /// Sends the request until the answer arrives: once a tick, and whenever the log has grown.
    #[cold]
    fn ask_or_finish<S: Storage>(&mut self, common: &mut Common<S>, leader: NodeId) {
        // An empty log proves nothing. And a node that doesn't know the members yet can't campaign, so the
        // leader must not let go of the others.
        let last = common.log.last();
        if last.index.is_zero() || common.membership.is_empty() {
            return;
        }
        let holds = if last.term == common.term() { last.index } else { Index::ZERO };
        let now = Some((common.clock.now(), holds));
        let new = || Box::new(Pending { id: common.next_read_id(), asked: None, index: None });
        let request = self.0.get_or_insert_with(new);
        match request.index {
            Some(index) if common.log.committed() >= index || holds >= index => {
                self.0 = None;
                common.regain_full_standing();
                // Tell the leader, which can count on this node from now on.
                common.send(leader, Body::AppendEntriesReply(common.acceptance(index)));
            }
            None if request.asked != now => {
                request.asked = now;
                let id = request.id;
                let words = [id, holds.get(), u64::from(common.is_founder())];
                let context = Bytes::copy_from_slice(words.map(u64::to_be_bytes).as_flattened());
                common.forward(common.id(), leader, Body::ReadIndex(ReadIndex { id, context, lease: false }));
            }
            Some(_) | None => {}
        }
    }

    /// Takes the leader's answer. Returns false if it belongs to another request.
    pub(crate) fn on_reply<S: Storage>(
        &mut self,
        common: &mut Common<S>,
        leader: NodeId,
        reply: &ReadIndexReply,
    ) -> bool {
        let is_answer =
            |id: u64| reply.id == id || reply.id == 0 && reply.context.starts_with(&id.to_be_bytes());
        let Some(request) = self.0.as_mut().filter(|request| is_answer(request.id)) else { return false };
        // Under load, later answers of a leader that sends its commit index would stay ahead of this log.
        request.index.get_or_insert(reply.index);
        self.ask_or_finish(common, leader);
        true
    }
}
