//! The leader's part when a follower [catches up](crate::raft::catch_up).
//!
//! The number of a request stands for one incarnation of the follower. For each new number the leader appends
//! a *fence*, an empty entry, which therefore is younger than everything that the follower has forgotten. The
//! leader answers once the fence is [committed](crate::quorum::Electorate).

use alloc::vec::Vec;

use bytes::Bytes;
use raft_proto::{Body, Entry, Index, NodeId, Payload, ReadIndex, ReadIndexReply};

use super::Leader;
use crate::raft::common::Common;
use crate::raft::context::CatchUpRequest;
use crate::storage::Storage;
use crate::trace::info;

/// The last request of each follower that has asked in this term.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct CatchUps {
    requests: Vec<Asked>,
}

#[derive(Clone, Debug, Hash)]
struct Asked {
    from: NodeId,
    id: u64,
    fence: Index,
    request: CatchUpRequest,
    /// The context that the answer repeats. `None` once the answer is sent.
    context: Option<Bytes>,
}

impl Leader {
    /// Handles a follower's request to catch up. The follower repeats it until it has the answer.
    #[cold]
    pub(super) fn on_catch_up<S: Storage>(
        &mut self,
        common: &mut Common<S>,
        from: NodeId,
        read: ReadIndex,
        request: CatchUpRequest,
    ) {
        let ReadIndex { id, context, .. } = read;
        let mut requests = self.catch_ups.iter_mut().flat_map(|all| &mut all.requests);
        if let Some(asked) = requests.find(|asked| (asked.from, asked.id) == (from, id)) {
            asked.context = Some(context);
            return self.answer_catch_ups(common);
        }
        // The target of a transfer needs the whole log to win.
        let may_append =
            self.transferee.is_none_or(|to| to == from) && common.log.last().index < Index::LIMIT;
        let Some(peer) = self.progress.get_mut(from).filter(|_| may_append) else {
            return common.count_dropped();
        };
        peer.must_catch_up();
        self.append(common, &mut alloc::vec![Entry { payload: Payload::TermStart, ..Entry::default() }]);
        self.on_appended(common);
        let fence = common.log.last().index;
        info!(common.trace, "peer catches up", "peer" => from, "fence" => fence);
        let requests = &mut self.catch_ups.get_or_insert_default().requests;
        requests.retain(|asked| asked.from != from && common.membership.contains(asked.from));
        requests.push(Asked { from, id, fence, request, context: Some(context) });
    }

    /// Answers the requests whose fences are committed.
    #[inline]
    pub(super) fn continue_catch_ups<S: Storage>(&mut self, common: &mut Common<S>) {
        if self.catch_ups.is_some() {
            self.answer_catch_ups(common);
        }
    }

    #[cold]
    fn answer_catch_ups<S: Storage>(&mut self, common: &mut Common<S>) {
        let Some(mut all) = self.catch_ups.take() else { return };
        for asked in all.requests.iter_mut().filter(|asked| asked.context.is_some()) {
            if self.may_answer(common, asked) {
                let context = asked.context.take().unwrap_or_default();
                let reply = ReadIndexReply { id: asked.id, context, index: asked.fence };
                common.send(asked.from, Body::ReadIndexReply(reply));
            }
        }
        self.catch_ups = Some(all);
    }

    /// Returns whether the follower has full standing as soon as it holds its fence.
    fn may_answer<S: Storage>(&self, common: &Common<S>, asked: &Asked) -> bool {
        let Asked { from, fence, request, .. } = *asked;
        let electorate = common.membership.electorate(self.change_before(common, fence));
        let counts = |id| self.progress.counted_match(id) >= fence;
        // Founders that restart before they have an entry lose their standing, and may be the majority. They
        // have forgotten nothing, unless a former member was started as a founder. So all voters must agree.
        let holds = |id| self.progress.get(id).is_some_and(|peer| peer.match_index() >= fence);
        fence <= common.log.committed()
            || common.membership.is_voter(from) && electorate.supports(common.id(), counts)
            || request.is_founder && common.is_founder() && electorate.present.voters().all(holds)
    }
}
