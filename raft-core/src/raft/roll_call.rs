//! The roll call: a candidate that has enough votes asks its voters to confirm them before it leads.
//!
//! A vote doesn't say which campaign it answers, or which incarnation of the voter gave it. Usually that
//! doesn't matter, and there is no roll call. It matters in two cases, which
//! [`promises`](crate::quorum::InForce) explains:
//!
//! * The candidate may have lost a disk, so a vote may be for an earlier campaign in the same term. One round
//!   shows that the votes hold for this one.
//! * The candidate needs provisional votes. A second round, in which the same incarnations must reply, shows
//!   that all its voters had given their votes at one moment.
//!
//! In a new cluster, the second round also gives the founders full standing. So all of them have it before
//! the first entry exists.

use alloc::vec::Vec;

use raft_proto::{Body, Heartbeat, HeartbeatReply, LogPosition, Message, NodeId, Term};

use super::common::Common;
use super::election;
use super::note::{Call, Confirmation, Note};
use crate::storage::Storage;
use crate::trace::info;

/// A candidate's roll call.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct RollCall {
    /// The other nodes that have granted their votes.
    voters: Vec<(NodeId, Stage)>,
    round: Round,
    /// The tick at which unanswered calls are repeated.
    repeat_at: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Round {
    #[default]
    First,
    Second,
    /// The second round of a new cluster.
    Founding,
}

/// How far a voter has got, with its reply in the first round.
#[derive(Clone, Copy, Debug, Hash)]
enum Stage {
    Called,
    Confirmed(Confirmation),
    CalledAgain(Confirmation),
    Reconfirmed(Confirmation),
}

impl RollCall {
    /// Starts a roll call without voters. It gets an election timeout of its own.
    pub(crate) fn new<S: Storage>(common: &mut Common<S>) -> RollCall {
        info!(common.trace, "roll call", "term" => common.term());
        let mut roll_call = RollCall::default();
        roll_call.begin_round(common, Round::First);
        roll_call
    }

    fn begin_round<S: Storage>(&mut self, common: &mut Common<S>, round: Round) {
        self.round = round;
        common.clock.restart_election();
        common.clock.wake();
        self.repeat(common);
    }

    /// Calls a voter that has granted its vote, unless it was called before.
    pub(crate) fn include<S: Storage>(&mut self, common: &mut Common<S>, voter: NodeId) {
        if voter != common.id() && self.stage(voter).is_none() {
            self.voters.push((voter, Stage::Called));
            self.call(common, voter, Stage::Called);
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
        for (voter, stage) in &self.voters {
            self.call(common, *voter, *stage);
        }
    }

    fn call<S: Storage>(&self, common: &mut Common<S>, to: NodeId, stage: Stage) {
        let voter = match stage {
            Stage::Called => None,
            Stage::CalledAgain(first) => Some(first.voter),
            Stage::Confirmed(_) | Stage::Reconfirmed(_) => return,
        };
        let founds = voter.is_some() && self.round == Round::Founding;
        let call = Call { candidate: common.incarnation(), last: common.log.last(), voter, founds };
        let context = Note::Call(call).encode();
        common.send(to, Body::Heartbeat(Heartbeat { context, ..Heartbeat::default() }));
    }

    /// Records a voter's reply, unless it belongs to another roll call or round.
    pub(crate) fn on_confirmation<S: Storage>(
        &mut self,
        common: &Common<S>,
        from: NodeId,
        reply: Confirmation,
    ) {
        let Some((_, stage)) = self.voters.iter_mut().find(|(voter, _)| *voter == from) else { return };
        match *stage {
            _ if reply.candidate != common.incarnation() => {}
            Stage::Called if !reply.is_second => *stage = Stage::Confirmed(reply),
            Stage::CalledAgain(first) if reply.is_second => *stage = Stage::Reconfirmed(first),
            Stage::Called | Stage::Confirmed(_) | Stage::CalledAgain(_) | Stage::Reconfirmed(_) => {}
        }
    }

    /// Returns whether the candidate has won. Starts the second round if the first isn't enough.
    #[cold]
    pub(crate) fn proceed<S: Storage>(&mut self, common: &mut Common<S>) -> bool {
        let (me, own) = (common.id(), confirmation(common, common.incarnation(), common.log.last(), false));
        let reply = |id| if id == me { Some(own) } else { self.confirmation_of(id) };
        let is_full = |id| reply(id).is_some_and(|reply| reply.is_full);
        if common.membership.voters().is_quorum(is_full) {
            return true;
        }
        let last = common.log.last().index;
        if self.round == Round::First {
            let founds = |id| reply(id).is_some_and(|reply| reply.is_founder || reply.is_full);
            let round = if own.is_founder && common.membership.voters().voters().all(founds) {
                common.found_cluster();
                Round::Founding
            } else if common.decides(last, |id| reply(id).is_some(), is_full) {
                Round::Second
            } else {
                return false;
            };
            for (_, stage) in &mut self.voters {
                if let Stage::Confirmed(first) = *stage {
                    *stage = Stage::CalledAgain(first);
                }
            }
            self.begin_round(common, round);
        }
        let stays = |id| id == me || matches!(self.stage(id), Some(Stage::Reconfirmed(_)));
        if self.round == Round::Founding {
            return common.membership.voters().voters().all(stays);
        }
        let is_full = |id| {
            if id == me { own.is_full } else { self.confirmation_of(id).is_some_and(|reply| reply.is_full) }
        };
        common.decides(last, stays, is_full)
    }

    /// Returns whether a call to this voter waits for its reply.
    pub(crate) fn waits_for(&self, voter: NodeId) -> bool {
        matches!(self.stage(voter), Some(Stage::Called | Stage::CalledAgain(_)))
    }

    fn stage(&self, id: NodeId) -> Option<Stage> {
        self.voters.iter().find(|(voter, _)| *voter == id).map(|(_, stage)| *stage)
    }

    /// Returns a voter's reply in the first round.
    fn confirmation_of(&self, id: NodeId) -> Option<Confirmation> {
        match self.stage(id)? {
            Stage::Called => None,
            Stage::Confirmed(reply) | Stage::CalledAgain(reply) | Stage::Reconfirmed(reply) => Some(reply),
        }
    }
}

/// Answers a call if this node has voted for the candidate in this term, and would do so again.
pub(crate) fn on_call<S: Storage>(common: &mut Common<S>, from: NodeId, term: Term, call: Call) {
    let has_voted = term == common.term() && common.vote() == Some(from);
    let is_meant = call.voter.is_none_or(|voter| voter == common.incarnation());
    if !(has_voted && is_meant && election::accepts_log(common, call.last)) {
        return common.count_dropped();
    }
    if call.founds && call.voter.is_some() && common.is_founder() {
        common.found_cluster();
    }
    common.clock.restart_election();
    let reply = confirmation(common, call.candidate, call.last, call.voter.is_some());
    let body = Body::HeartbeatReply(HeartbeatReply { context: Note::Confirmation(reply).encode() });
    // A late vote can cause a call before the present one is durable.
    common.outbox.held.push(Message { from: common.id(), to: from, term, body });
}

/// Returns this node's confirmation of a vote for a log that ends at `last`.
fn confirmation<S: Storage>(
    common: &Common<S>,
    candidate: u64,
    last: LogPosition,
    is_second: bool,
) -> Confirmation {
    let is_full = common.votes_fully(last);
    Confirmation {
        candidate,
        voter: common.incarnation(),
        is_second,
        is_full,
        is_founder: common.is_founder(),
    }
}
