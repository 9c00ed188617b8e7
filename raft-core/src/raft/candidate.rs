//! The candidate and the pre-candidate (§5.2; thesis §9.6).

use alloc::boxed::Box;
use alloc::vec::Vec;

use raft_proto::{Body, HeartbeatReply, LogPosition, Message, NodeId, RequestVote, Term, VoteReply};

use super::common::{Common, Next, Timer};
use super::context::{Confirmation, Context};
use super::election::{self, Ballot, Vote};
use super::message_kind::MessageKind;
use super::outbox;
use super::roll_call::RollCall;
use super::self_acks::SelfReply;
use super::succession::EAGER_CAMPAIGNS;
use crate::quorum::VoteResult;
use crate::report::Standing;
use crate::storage::Storage;
use crate::trace::info;

/// The number of election timeouts over which candidates with slow disks spread their next campaigns.
const MAX_SPREAD: u32 = 6;

/// The result of an election so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tally {
    Elected,
    /// All voters agree, and the cluster may be new.
    MayFound,
    Pending,
    Lost,
}

/// A candidate or pre-candidate. Votes exist only here, so every election starts without any.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Candidate {
    ballot: Ballot,
    /// The first reply of each node.
    votes: Vec<(NodeId, Vote)>,
    /// The number of election timeouts in a row that have led to this campaign. Zero at the caller's request.
    pub(crate) timeouts: u8,
    /// `None` unless the votes are enough, but have to be confirmed.
    roll_call: Option<Box<RollCall>>,
    /// `None` during the first election timeout.
    extra_time: Option<Box<ExtraTime>>,
}

/// The further timeouts for which a candidate that has backed off waits for votes. It sends pre-votes
/// meanwhile. Their replies follow the votes, so a reply without a vote shows that waiting is useless. So
/// does a refusal.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct ExtraTime {
    timeouts: u32,
    /// The number that it waits in any case. Slow disks need a wider spread to avoid split votes.
    least: u32,
    is_useless: bool,
}

impl Candidate {
    /// Starts an election in `term`: the current term for a vote, the next one for a pre-vote. The node votes
    /// for itself with a reply to itself, which counts once it is durable.
    pub(crate) fn campaign<S: Storage>(
        common: &mut Common<S>,
        ballot: Ballot,
        term: Term,
        by_transfer: bool,
    ) -> Candidate {
        let request = RequestVote { by_transfer, ..election::own_request(common) };
        let me = common.id();
        common.election.defers_until = 0;
        // Taken out while the messages are sent, because `common` can't be borrowed twice. Sending doesn't
        // need it.
        let membership = core::mem::take(&mut common.membership);
        let voters = || membership.voters().voters();
        let queue = match ballot {
            Ballot::PreVote => &mut common.outbox.messages,
            Ballot::Vote => &mut common.outbox.held,
        };
        outbox::reserve(queue, membership.voters().incoming.voters().len().saturating_sub(1));
        for to in voters() {
            match ballot {
                Ballot::PreVote if to == me => common.queue_self_ack(term, SelfReply::PreVote),
                Ballot::Vote if to == me => common.queue_self_ack(term, SelfReply::Vote),
                Ballot::PreVote => common.send_in_term(to, term, Body::PreVote(request)),
                Ballot::Vote => common.send_in_term(to, term, Body::RequestVote(request)),
            }
        }
        common.membership = membership;
        Candidate { ballot, votes: Vec::new(), timeouts: 0, roll_call: None, extra_time: None }
    }

    pub(crate) fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// Returns the vote of a node if it has replied.
    pub(crate) fn vote_of(&self, id: NodeId) -> Option<Vote> {
        self.votes.iter().find(|(voter, _)| *voter == id).map(|(_, vote)| *vote)
    }

    /// Returns whether a voter has yet to confirm its vote.
    pub(crate) fn waits_for_confirmation(&self, id: NodeId) -> bool {
        self.roll_call.as_ref().is_some_and(|roll_call| roll_call.waits_for(id))
    }

    /// Counts the votes. Those of all voters may be enough to found a cluster, which the roll call decides.
    fn count_votes<S: Storage>(&self, common: &mut Common<S>) -> Tally {
        let voters = common.membership.voters();
        match voters.vote_result(|id| self.vote_of(id).map(|vote| vote != Vote::Refused)) {
            VoteResult::Won => {}
            VoteResult::Lost => return Tally::Lost,
            VoteResult::Pending => return Tally::Pending,
        }
        // With only full votes and no entry that could be a change, that quorum needn't be counted again.
        let is_plain = common.log.applied() == common.log.last().index
            && self.votes.iter().all(|(_, vote)| *vote != Vote::Provisional);
        if is_plain || common.is_supported(|id| self.vote_of(id) == Some(Vote::Granted)) {
            return Tally::Elected;
        }
        let agrees = |id| self.vote_of(id).is_some_and(|vote| vote != Vote::Refused);
        let may_found = common.is_founder() && common.membership.voters().voters().all(agrees);
        if may_found { Tally::MayFound } else { Tally::Pending }
    }

    /// Handles a tick. Returns whether to campaign again, because no quorum has replied in time (§5.2).
    #[inline(never)]
    pub(crate) fn tick<S: Storage>(&mut self, common: &mut Common<S>) -> bool {
        let times_out = common.clock.election_due();
        if let Some(roll_call) = &mut self.roll_call
            && common.clock.now() >= roll_call.repeat_at()
            && !times_out
        {
            roll_call.repeat(common);
        }
        let interval = common.config.heartbeat_ticks;
        if !times_out
            && self.asks_again(common)
            && common.clock.election_elapsed().checked_rem(interval) == Some(0)
        {
            request_pre_votes(common, |id| self.vote_of(id).is_none());
        }
        times_out && common.check_electable().is_ok() && !self.extend(common)
    }

    /// Waits for another timeout if votes may still be in flight. Returns whether it does.
    fn extend<S: Storage>(&mut self, common: &mut Common<S>) -> bool {
        if self.ballot != Ballot::Vote {
            return false;
        }
        if common.is_casting_vote() {
            common.back_off();
            self.extra_time.get_or_insert_default().least =
                common.rng.below(common.backoff_factor().min(MAX_SPREAD));
            return false;
        }
        let ExtraTime { timeouts, least, is_useless } =
            self.extra_time.as_deref().copied().unwrap_or_default();
        let timeouts = timeouts.saturating_add(1);
        let is_useless = is_useless || self.votes.iter().any(|(_, vote)| *vote == Vote::Refused);
        if timeouts >= common.backoff_factor() || (timeouts > least && is_useless) {
            return false;
        }
        self.extra_time.get_or_insert_default().timeouts = timeouts;
        common.clock.restart_election();
        request_pre_votes(common, |_| true);
        true
    }

    /// Returns whether this node repeats the pre-vote requests that have got no reply. They may be lost, or
    /// have reached a voter that still had a leader.
    fn asks_again<S: Storage>(&self, common: &Common<S>) -> bool {
        self.ballot == Ballot::PreVote
            && (1..=EAGER_CAMPAIGNS).contains(&self.timeouts)
            && common.rules().orders_successors
    }

    /// Returns the first tick at which something may be due.
    pub(crate) fn next_due<S: Storage>(&self, common: &Common<S>) -> u64 {
        if self.asks_again(common) {
            let interval = common.config.heartbeat_ticks;
            let passed = common.clock.election_elapsed().checked_rem(interval).unwrap_or(0);
            let next = common.clock.now().saturating_add(interval.saturating_sub(passed).into());
            return next.min(common.clock.election_at());
        }
        common.clock.election_at().min(self.roll_call.as_ref().map_or(u64::MAX, |call| call.repeat_at()))
    }

    /// Returns whether the message arrived after the election timeout that waited for it: it is a vote for an
    /// earlier campaign, or comes from the leader that this node has given up.
    pub(crate) fn is_late(&self, now: Term, message: &Message) -> bool {
        let votes = matches!(message.body, Body::RequestVoteReply(_));
        let leads = MessageKind::of(&message.body).from_leader;
        let gave_up = self.ballot == Ballot::PreVote && self.timeouts > 0;
        (votes && message.term < now) || (leads && message.term == now && gave_up)
    }

    /// Handles a reply. A refusal of a lower term than this node's isn't counted, because it may be the reply
    /// to an earlier request.
    pub(crate) fn on_reply<S: Storage>(
        &mut self,
        common: &mut Common<S>,
        ballot: Ballot,
        from: NodeId,
        term: Term,
        reply: VoteReply,
    ) -> Next {
        if ballot != self.ballot {
            if ballot == Ballot::Vote {
                common.on_late_message(from);
                common.back_off();
            } else if self.vote_of(from).is_none() {
                self.extra_time.iter_mut().for_each(|extra| extra.is_useless = true);
            }
            return Next::Stay;
        }
        if self.extra_time.is_some() {
            common.on_late_message(from);
        }
        if let VoteReply::Refused { commit } = reply {
            tell_commit(common, from, term, commit);
            if let next @ Next::Follow { .. } = self.on_commit(common, commit) {
                return next;
            }
        }
        if term < common.term() {
            return Next::Stay;
        }
        let vote = match reply {
            VoteReply::Refused { .. } => Vote::Refused,
            // Without full standing, this node's vote for itself is provisional too.
            VoteReply::Granted if from != common.id() || common.standing() == Standing::Full => Vote::Granted,
            VoteReply::Granted | VoteReply::Provisional => Vote::Provisional,
        };
        if self.vote_of(from).is_none() {
            self.votes.push((from, vote));
        }
        info!(common.trace, "vote received", "from" => from, "granted" => vote != Vote::Refused,
            "pre_vote" => ballot == Ballot::PreVote, "term" => common.term(),
            "have" => self.votes.iter().filter(|(_, vote)| *vote != Vote::Refused).count(),
            "needed" => common.membership.voters().incoming.size());
        self.decide(common)
    }

    /// Acts on the votes so far.
    pub(crate) fn decide<S: Storage>(&mut self, common: &mut Common<S>) -> Next {
        let tally = self.count_votes(common);
        // A membership change may have been learned or applied since this campaign began.
        let won = matches!(tally, Tally::Elected | Tally::MayFound);
        match self.ballot {
            Ballot::PreVote if won && election::may_campaign(common).is_ok() => {
                Next::Campaign { by_transfer: false }
            }
            Ballot::Vote if won && common.membership.is_voter(common.id()) => {
                self.on_enough_votes(common, tally)
            }
            Ballot::PreVote | Ballot::Vote if tally == Tally::Pending => Next::Stay,
            Ballot::PreVote | Ballot::Vote => {
                Next::Follow { term: common.term(), leader: None, timer: Timer::Restart }
            }
        }
    }

    /// Handles another node's last committed position. The campaign ends if this node loses its vote by it.
    pub(crate) fn on_commit<S: Storage>(&self, common: &mut Common<S>, commit: LogPosition) -> Next {
        if election::learn_commit(common, commit) && !keeps_vote(common) {
            return Next::Follow { term: common.term(), leader: None, timer: Timer::Keep };
        }
        Next::Stay
    }

    /// Leads, or holds a roll call first. After a backoff, that also shows that heartbeats get replies.
    fn on_enough_votes<S: Storage>(&mut self, common: &mut Common<S>, tally: Tally) -> Next {
        if tally == Tally::Elected && !common.may_have_lost_a_disk() && common.backoff_factor() == 1 {
            return Next::Lead;
        }
        // Late votes can arrive before this node's own is durable.
        if self.vote_of(common.id()).is_none() {
            return Next::Stay;
        }
        let roll_call = self.roll_call.get_or_insert_with(|| Box::new(RollCall::new(common)));
        if roll_call.proceed(common) {
            return Next::Lead;
        }
        for (voter, _) in self.votes.iter().filter(|(_, vote)| *vote != Vote::Refused) {
            roll_call.include(common, *voter);
        }
        Next::Stay
    }

    /// Handles a reply to the roll call.
    pub(crate) fn on_confirmation<S: Storage>(
        &mut self,
        common: &mut Common<S>,
        from: NodeId,
        reply: Confirmation,
    ) -> Next {
        let Some(roll_call) = &mut self.roll_call else { return Next::Stay };
        roll_call.on_confirmation(common, from, reply);
        if roll_call.proceed(common) { Next::Lead } else { Next::Stay }
    }
}

/// Asks some of the other voters for their pre-votes.
fn request_pre_votes<S: Storage>(common: &mut Common<S>, is_asked: impl Fn(NodeId) -> bool) {
    let voters = common.membership.voters().voters();
    for to in voters.filter(|id| *id != common.id() && is_asked(*id)).collect::<Vec<_>>() {
        common.send_in_term(to, common.term().next(), Body::PreVote(election::own_request(common)));
    }
}

/// Returns whether this node is still a voter when everything that is committed is applied. Ignores changes
/// that can't be read.
fn keeps_vote<S: Storage>(common: &mut Common<S>) -> bool {
    let pending = common.pending_change(common.log.committed()).unwrap_or_else(|error| {
        common.storage_failed(&error);
        None
    });
    pending.as_ref().map_or(common.membership.voters(), |change| &change.voters).contains(common.id())
}

/// Tells a voter that has refused how far the log is committed, if the voter may not know of the last
/// membership change. It may be a promoted learner with the longest log, which is the only node that can win.
fn tell_commit<S: Storage>(common: &mut Common<S>, to: NodeId, term: Term, known: LogPosition) {
    if known.index < common.membership.changed_at() {
        let note = Context::Commit(common.last_committed(), common.term());
        // etcd's refusals name no commit index.
        let context = if known.index.is_zero() { note.encode_for_any() } else { note.encode() };
        // In the voter's own term, so that a node that knows no notes ignores it.
        common.send_in_term(to, term, Body::HeartbeatReply(HeartbeatReply { context }));
    }
}
