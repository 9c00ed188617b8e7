//! How a follower that may have forgotten promises gets full standing again.
//!
//! It sends the leader a request with a random number. The leader appends a fence, and answers with its index
//! once it is committed (see `leader/catch_up`). The follower has full standing when it holds that entry.
//! [`promises`](crate::quorum::Electorate) explains why this is enough.
//!
//! The request has the form of one for a read index. So a leader that doesn't know this rule answers too,
//! with its commit index.

use alloc::boxed::Box;

use raft_proto::{Body, Index, NodeId, ReadIndexReply};

use super::common::Common;
use super::context::CatchUpRequest;
use crate::report::Standing;
use crate::storage::Storage;

/// A follower's wait for the fence that restores its full standing.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct FenceWait(Option<Box<Pending>>);

/// A request that the follower has made.
#[derive(Clone, Debug, Hash)]
struct Pending {
    id: u64,
    /// The tick at which the request was last sent.
    asked: Option<u64>,
    /// The leader's answer.
    index: Option<Index>,
}

impl FenceWait {
    /// Continues to catch up, if the node has to.
    #[inline]
    pub(crate) fn proceed<S: Storage>(&mut self, common: &mut Common<S>, leader: NodeId) {
        if common.standing() == Standing::CatchingUp {
            self.ask_or_finish(common, leader);
        }
    }

    /// Sends the request once a tick until the answer arrives, then waits for the fence.
    #[cold]
    fn ask_or_finish<S: Storage>(&mut self, common: &mut Common<S>, leader: NodeId) {
        // An empty log proves nothing. And a node that doesn't know the members yet can't campaign, so the
        // leader must not let go of the others.
        let last = common.log.last();
        if last.index.is_zero() || common.membership.is_empty() {
            return;
        }
        let now = Some(common.clock.now());
        let new = || Box::new(Pending { id: common.next_read_id(), asked: None, index: None });
        let request = self.0.get_or_insert_with(new);
        match request.index {
            Some(index) if last.term == common.term() && last.index >= index => {
                self.0 = None;
                common.regain_full_standing();
                // Tell the leader, which can count on this node from now on.
                common.send(leader, Body::AppendEntriesReply(common.acceptance(index)));
            }
            None if request.asked != now => {
                request.asked = now;
                let read = CatchUpRequest { is_founder: common.is_founder() }.encode(request.id);
                common.forward(common.id(), leader, Body::ReadIndex(read));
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
            |id: u64| reply.id == id || reply.id == 0 && CatchUpRequest::decode(id, &reply.context).is_some();
        let Some(request) = self.0.as_mut().filter(|request| is_answer(request.id)) else { return false };
        // Under load, later answers of a leader that sends its commit index would stay ahead of this log.
        request.index.get_or_insert(reply.index);
        self.ask_or_finish(common, leader);
        true
    }
}
