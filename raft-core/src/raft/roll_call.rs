//! The roll call: a candidate that has enough votes asks its voters to confirm them before it leads.
//!
//! A vote doesn't say which campaign it answers. If the candidate may have lost a disk, the vote may be for
//! an earlier campaign in the same term. A confirmation names the candidate's incarnation.
//!
//! A new cluster has a second round, which gives the founders full standing before the first entry exists. A
//! founder has forgotten nothing, unless a former member was started as one by mistake. To guard against
//! that, all voters must reply in both rounds, in the same incarnations.

use alloc::vec::Vec;

use raft_proto::{Body, Heartbeat, HeartbeatReply, Message, NodeId, Term};

use super::common::Common;
use super::context::{Call, Confirmation, Context};
use super::election;
use crate::report::Standing;
use crate::storage::Storage;
use crate::trace::info;

/// A candidate's roll call.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct RollCall {
    /// The other nodes that have granted their votes.
    voters: Vec<(NodeId, Stage)>,
    /// Whether this is the second round.
    founds: bool,
    /// The tick at which unanswered calls are repeated.
    repeat_at: u64,
}

/// How far a voter has got in the present round.
#[derive(Clone, Copy, Debug, Hash)]
enum Stage {
    /// In the second round, with the incarnation that replied in the first.
    Called(Option<u64>),
    Confirmed(Confirmation),
}

impl RollCall {
    /// Starts a roll call without voters. It gets an election timeout of its own.
    pub(crate) fn new<S: Storage>(common: &mut Common<S>) -> RollCall {
        info!(common.trace, "roll call", "term" => common.term());
        let mut roll_call = RollCall::default();
        roll_call.begin_round(common);
        roll_call
    }

    fn begin_round<S: Storage>(&mut self, common: &mut Common<S>) {
        common.clock.restart_election();
        common.clock.wake();
        self.repeat(common);
    }

    /// Calls a voter that has granted its vote, unless it was called before.
    pub(crate) fn include<S: Storage>(&mut self, common: &mut Common<S>, voter: NodeId) {
        if voter != common.id() && self.stage(voter).is_none() {
            self.voters.push((voter, Stage::Called(None)));
            call(common, voter, None);
        }
    }

    /// Returns the tick at which [`repeat`](RollCall::repeat) is due.
    pub(crate) fn repeat_at(&self) -> u64 {
        self.repeat_at
    }

    /// Sends all calls that aren't answered yet.
    #[cold]
    pub(crate) fn repeat<S: Storage>(&mut self, common: &mut Common<S>) {
        self.repeat_at = common.clock.now().saturating_add(u64::from(common.config.heartbeat_ticks));
        for (to, stage) in &self.voters {
            if let Stage::Called(voter) = stage {
                call(common, *to, *voter);
            }
        }
    }

    /// Records a voter's reply, unless it belongs to another roll call or round.
    pub(crate) fn on_confirmation<S: Storage>(
        &mut self,
        common: &Common<S>,
        from: NodeId,
        reply: Confirmation,
    ) {
        let Some((_, stage)) = self.voters.iter_mut().find(|(voter, _)| *voter == from) else { return };
        if reply.candidate == common.incarnation() && reply.is_second == self.founds {
            *stage = Stage::Confirmed(reply);
        }
    }

    /// Returns whether the candidate has won. Starts the second round if the cluster is new.
    #[cold]
    pub(crate) fn proceed<S: Storage>(&mut self, common: &mut Common<S>) -> bool {
        let me = common.id();
        let own = confirmation(common, 0, common.standing() == Standing::Full, self.founds);
        let reply = |id| match self.stage(id) {
            Some(Stage::Confirmed(reply)) => Some(reply),
            Some(Stage::Called(_)) | None => (id == me).then_some(own),
        };
        let agrees = |id| reply(id).is_some();
        let is_full = |id| reply(id).is_some_and(|reply| reply.is_full);
        let remembers = |id| reply(id).is_some_and(|reply| reply.is_full || reply.is_founder);
        let voters = common.membership.voters();
        let is_new = own.is_founder && voters.voters().all(agrees) && voters.is_quorum(remembers);
        if self.founds {
            return is_new && common.is_supported(remembers);
        }
        if voters.is_quorum(agrees) && common.is_supported(is_full) {
            return true;
        }
        if !is_new {
            return false;
        }
        common.found_cluster();
        for (_, stage) in &mut self.voters {
            if let Stage::Confirmed(first) = *stage {
                *stage = Stage::Called(Some(first.voter));
            }
        }
        self.founds = true;
        self.begin_round(common);
        self.proceed(common)
    }

    /// Returns whether a call to this voter waits for its reply.
    pub(crate) fn waits_for(&self, voter: NodeId) -> bool {
        matches!(self.stage(voter), Some(Stage::Called(_)))
    }

    fn stage(&self, id: NodeId) -> Option<Stage> {
        self.voters.iter().find(|(voter, _)| *voter == id).map(|(_, stage)| *stage)
    }
}

/// Asks a node to confirm its vote. In the second round, `voter` is the incarnation that must reply.
fn call<S: Storage>(common: &mut Common<S>, to: NodeId, voter: Option<u64>) {
    let call =
        Call { candidate: common.incarnation(), last: common.log.last(), voter, founds: voter.is_some() };
    let context = Context::Call(call).encode();
    common.send(to, Body::Heartbeat(Heartbeat { context, ..Heartbeat::default() }));
}

/// Answers a call if this node has voted for the candidate in this term, and would do so again.
pub(crate) fn on_call<S: Storage>(common: &mut Common<S>, from: NodeId, term: Term, call: Call) {
    let has_voted = term == common.term() && common.vote() == Some(from);
    let is_meant = call.voter.is_none_or(|voter| voter == common.incarnation());
    if !(has_voted && is_meant) {
        return common.count_dropped();
    }
    if call.founds && call.voter.is_some() && common.is_founder() {
        common.found_cluster();
    }
    if !election::voters_log(common).accepts(call.last) {
        return common.count_dropped();
    }
    common.defer_campaign();
    let reply = confirmation(common, call.candidate, common.votes_fully(call.last), call.voter.is_some());
    let body = Body::HeartbeatReply(HeartbeatReply { context: Context::Confirmation(reply).encode() });
    // A late vote can cause a call before the present one is durable.
    common.outbox.held.push(Message { from: common.id(), to: from, term, body });
}

fn confirmation<S: Storage>(
    common: &Common<S>,
    candidate: u64,
    is_full: bool,
    is_second: bool,
) -> Confirmation {
    Confirmation {
        candidate,
        voter: common.incarnation(),
        is_second,
        is_full,
        is_founder: common.is_founder(),
    }
}
