//! The leader's part when a follower [catches up](crate::raft::catch_up).
//!
//! The number of a request stands for one incarnation of the follower. For each new number the leader appends
//! a *fence*, an empty entry, which therefore is younger than everything that the follower has forgotten. The
//! leader answers once the fence is *secured*: committed, or held by voters that
//! [decide](crate::quorum::InForce).

use alloc::vec::Vec;

use bytes::Bytes;
use raft_proto::{Body, Entry, Index, NodeId, Payload, ReadIndex, ReadIndexReply};

use super::Leader;
use crate::raft::catch_up::Request;
use crate::raft::common::Common;
use crate::storage::Storage;
use crate::trace::info;

/// The last request of each follower that has asked in this term.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct CatchUps {
    requests: Vec<Asked>,
    /// The last fence that was secured before it was committed.
    secured: Index,
}

#[derive(Clone, Debug, Hash)]
struct Asked {
    from: NodeId,
    id: u64,
    fence: Index,
    /// The latest report of this incarnation.
    request: Request,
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
        request: Request,
    ) {
        let ReadIndex { id, context, .. } = read;
        let mut requests = self.catch_ups.iter_mut().flat_map(|all| &mut all.requests);
        if let Some(asked) = requests.find(|asked| (asked.from, asked.id) == (from, id)) {
            if request.holds >= asked.request.holds {
                asked.request = request;
            }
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

    /// Answers the requests whose fences are secured.
    #[inline]
    pub(super) fn continue_catch_ups<S: Storage>(&mut self, common: &mut Common<S>) {
        if self.catch_ups.is_some() {
            self.answer_catch_ups(common);
        }
    }

    #[cold]
    fn answer_catch_ups<S: Storage>(&mut self, common: &mut Common<S>) {
        let secured = self.newly_secured(common);
        let Some(all) = &mut self.catch_ups else { return };
        all.secured = secured.unwrap_or(all.secured);
        let secured = all.secured.max(common.log.committed());
        for Asked { from, id, fence, context, .. } in &mut all.requests {
            if let Some(context) = context.take_if(|_| *fence <= secured) {
                common.send(*from, Body::ReadIndexReply(ReadIndexReply { id: *id, context, index: *fence }));
            }
        }
    }

    /// Returns the last fence if it isn't committed, but the voters that hold it decide. It is younger than
    /// all requests, so the followers that report it have held it without losing a disk in between.
    fn newly_secured<S: Storage>(&self, common: &mut Common<S>) -> Option<Index> {
        let CatchUps { requests, secured } = self.catch_ups.as_deref()?;
        let fence = requests.last()?.fence;
        if fence <= common.log.committed().max(*secured) {
            return None;
        }
        let is_full = |id| self.progress.counted_match(id) >= fence;
        let accepted = |id| self.progress.get(id).map(|peer| peer.match_index());
        let report = |id| {
            let request = requests.iter().find(|asked| asked.from == id)?.request;
            (request.holds.or(accepted(id)) >= Some(fence)).then_some(request)
        };
        let holds = |id| is_full(id) || report(id).is_some();
        // Founders that restart before they have an entry lose their standing, and may be the majority.
        let founds = |id| is_full(id) || report(id).is_some_and(|request| request.is_founder);
        let is_founded = common.is_founder() && common.membership.voters().voters().all(founds);
        // Only this leader could commit the later entries of its term, so no other node acts by the changes
        // among them.
        let until = common.log.committed().max(self.term_start);
        (is_founded || common.decides(until, holds, is_full)).then_some(fence)
    }
}
