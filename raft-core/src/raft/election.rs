//! The rules for campaigning and voting (§5.2, §5.4.1; pre-vote: thesis §9.6).

use alloc::boxed::Box;

use raft_proto::{Body, LogPosition, NodeId, RequestVote, Term, VoteReply};

use super::common::{Common, Next};
use super::vote::{Log, Verdict, Voter};
use crate::error::CampaignError;
use crate::membership::PendingChange;
use crate::report::Standing;
use crate::storage::Storage;
use crate::trace::{debug, info};

/// The kind of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Ballot {
    PreVote,
    Vote,
}

/// The reply of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Vote {
    Granted,
    /// It doesn't replace that of a voter with full standing.
    Provisional,
    Refused,
}

/// Checks whether this node may campaign now.
pub(crate) fn may_campaign<S: Storage>(common: &mut Common<S>) -> Result<(), CampaignError> {
    common.check_electable()?;
    // The node must campaign in the configuration that results from all committed entries. If they can't be
    // read, the next tick continues the read.
    let has_change = common.log.has_unapplied_conf_change().inspect_err(|_| common.clock.wake())?;
    if has_change { Err(CampaignError::UnappliedConfChange) } else { Ok(()) }
}

/// Returns the request with which this node campaigns.
pub(crate) fn own_request<S: Storage>(common: &Common<S>) -> RequestVote {
    RequestVote { last: common.log.last(), by_transfer: false, priority: common.config.priority }
}

/// Replies to a vote request of the current term, or to a pre-vote request of the current or a later term.
/// `leader` is the leader that this node knows.
pub(crate) fn on_request<S: Storage>(
    common: &mut Common<S>,
    leader: Option<NodeId>,
    ballot: Ballot,
    from: NodeId,
    term: Term,
    request: RequestVote,
) -> Verdict {
    // A node has no vote and no leader in a term that it hasn't entered.
    let is_current = term == common.term();
    let voter = Voter {
        vote: common.vote().filter(|_| is_current),
        has_leader: leader.is_some() && is_current,
        log: voters_log(common),
        is_bound: common.is_bound(),
        is_casting_vote: common.is_casting_vote(),
        has_priority: common.config.priority > request.priority
            && !common.is_yielding()
            && may_campaign(common).is_ok(),
    };
    let verdict = voter.decide(from, request, ballot == Ballot::PreVote);
    match verdict {
        Verdict::Grant => {
            let vote =
                if common.votes_fully(request.last) { VoteReply::Granted } else { VoteReply::Provisional };
            common.send_in_term(from, term, reply(ballot, vote));
            if ballot == Ballot::Vote {
                info!(common.trace, "vote granted", "to" => from, "term" => term);
                common.defer_campaign();
                common.election.vote_for(from);
            }
        }
        // A node in term zero has no term to refuse in, and nothing to tell the candidate.
        Verdict::Refuse(why) if !common.term().is_zero() => {
            debug!(common.trace, "vote refused", "to" => from, "term" => term, "their_last" => request.last,
                "our_last" => common.log.last(), "why" => why);
            let commit = common.last_committed();
            common.send(from, reply(ballot, VoteReply::Refused { commit }));
        }
        Verdict::Refuse(_) | Verdict::Ignore => common.count_dropped(),
    }
    verdict
}

/// Campaigns at once, because the leader requested it (thesis §3.10).
pub(crate) fn on_timeout_now<S: Storage>(common: &mut Common<S>) -> Next {
    match may_campaign(common) {
        Ok(()) => Next::Campaign { by_transfer: true },
        Err(error) => {
            debug!(common.trace, "no campaign", "why" => error);
            Next::Stay
        }
    }
}

/// The next step of a candidate that has won.
pub(crate) enum Office {
    /// It leads, with this change in its log.
    Lead(Option<Box<PendingChange>>),
    CampaignAgain,
}

/// Decides whether a candidate that has won leads.
///
/// With a change to a [pair](crate::quorum::Electorate) in its log, the only voter needs the vote of a node
/// that isn't a member yet. But its own disk is a quorum for that change, so it commits the change first.
pub(crate) fn take_office<S: Storage>(common: &mut Common<S>) -> Office {
    match common.binding_change() {
        Ok(Some(change)) if change.voters.is_pair() && common.membership.voters().is_only(common.id()) => {
            common.log.commit_to(change.index);
            Office::CampaignAgain
        }
        Ok(pending) => Office::Lead(pending),
        Err(error) => {
            common.storage_failed(&error);
            Office::CampaignAgain
        }
    }
}

/// Returns the log with which this node compares a candidate's.
pub(crate) fn voters_log<S: Storage>(common: &Common<S>) -> Log {
    Log {
        last: common.log.last(),
        has_full_standing: common.standing() == Standing::Full,
        has_committed: !common.log.committed().is_zero(),
    }
}

/// Learns the commit index from a candidate or from a voter that refuses. If this log holds their last
/// committed entry, it is committed here too.
///
/// This matters only if a membership change becomes committed. A candidate may then win without the voter
/// that refused, and a promoted learner may campaign. Otherwise a cluster whose leader made a change and then
/// disappeared might never elect another. In all other cases the next leader sends the commit index.
///
/// Returns whether a membership change became committed.
pub(crate) fn learn_commit<S: Storage>(common: &mut Common<S>, commit: LogPosition) -> bool {
    let known = common.log.committed();
    if commit.index <= known || commit.term.is_zero() {
        return false;
    }
    let changes = common
        .log
        .matches(commit)
        .and_then(|same| if same { common.log.has_conf_change(known, commit.index) } else { Ok(false) });
    match changes {
        Ok(true) => {
            info!(common.trace, "commit learned in an election", "commit" => commit);
            common.log.commit_to(commit.index)
        }
        Ok(false) => false,
        Err(error) => {
            common.storage_failed(&error);
            false
        }
    }
}

/// Returns the reply message for this kind of election.
pub(crate) fn reply(ballot: Ballot, vote: VoteReply) -> Body {
    match ballot {
        Ballot::PreVote => Body::PreVoteReply(vote),
        Ballot::Vote => Body::RequestVoteReply(vote),
    }
}
