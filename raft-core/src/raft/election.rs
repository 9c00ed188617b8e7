//! The rules for campaigning and voting (§5.2, §5.4.1; pre-vote: thesis §9.6).

use alloc::boxed::Box;

use raft_proto::{Body, LogPosition, NodeId, RequestVote, Term, VoteReply};

use super::common::{Common, Next};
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

/// Checks whether this node may campaign now.
pub(crate) fn may_campaign<S: Storage>(common: &Common<S>) -> Result<(), CampaignError> {
    common.check_electable()?;
    // The node must campaign in the configuration that results from all committed entries.
    if common.log.has_unapplied_conf_change()? { Err(CampaignError::UnappliedConfChange) } else { Ok(()) }
}

/// Replies to a vote request of the current term, or to a pre-vote request of the current or a later term.
/// `leader` is the leader that this node knows.
///
/// A voter doesn't check whether the candidate is in its configuration, because its own configuration may be
/// outdated (thesis §4.1).
pub(crate) fn on_request<S: Storage>(
    common: &mut Common<S>,
    leader: Option<NodeId>,
    ballot: Ballot,
    from: NodeId,
    term: Term,
    request: RequestVote,
) {
    // The candidate already has this node's vote. Since its log is empty, it may have led this term and then
    // lost its disk, so it must ask again in a new term. A refusal would harm a candidate whose request the
    // network merely duplicated.
    if ballot == Ballot::Vote && common.vote() == Some(from) && request.last.index.is_zero() {
        return common.count_dropped();
    }
    if ballot == Ballot::PreVote && common.is_casting_vote() {
        return common.count_dropped();
    }
    // The gate drops requests of a higher term while a lease may rely on this node. But the node may have
    // entered this term before the request arrived.
    let bound = common.is_bound() && !request.by_transfer;
    let free = common.vote().is_none() && leader.is_none() && !bound;
    let ahead = ballot == Ballot::PreVote && term > common.term();
    let may_vote = common.vote() == Some(from) || free || ahead;
    // Priority decides only between equal logs, because a candidate with a longer log must be able to win. A
    // node that can't campaign itself always yields.
    let yields = request.last > common.log.last()
        || common.config.priority <= request.priority
        || may_campaign(common).is_err();
    if !(may_vote && yields && accepts_log(common, request.last)) {
        debug!(common.trace, "vote refused", "to" => from, "term" => term, "their_last" => request.last,
            "our_last" => common.log.last(), "may_vote" => may_vote);
        // A node in term zero has no term to refuse in, and nothing to tell the candidate.
        if common.term().is_zero() {
            return common.count_dropped();
        }
        // The requests of this node don't reach a rival that it doesn't know as a voter, so the two could
        // split the votes of term after term. The one with the longer log gets the next.
        let is_rival = ballot == Ballot::Vote && common.vote() == Some(common.id()) && leader.is_none();
        if is_rival && !common.membership.is_voter(from) && request.last > common.log.last() {
            common.defer_campaign();
            common.clock.use_longest_timeout();
        }
        let commit = common.last_committed();
        return common.send(from, reply(ballot, VoteReply::Refused { commit }));
    }
    let vote = if common.votes_fully(request.last) { VoteReply::Granted } else { VoteReply::Provisional };
    common.send_in_term(from, term, reply(ballot, vote));
    if ballot == Ballot::Vote {
        info!(common.trace, "vote granted", "to" => from, "term" => term);
        common.defer_campaign();
        common.election.vote_for(from);
    }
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

/// Returns whether this node may vote for a log that ends at `last` (§5.4.1).
///
/// Without full standing, the vote is provisional. It counts only beside votes with full standing, and those
/// voters compare their logs. This node's own log proves nothing, and must not block the only node that may
/// campaign. But a node that knows a committed entry doesn't help to found another cluster.
pub(crate) fn accepts_log<S: Storage>(common: &Common<S>, last: LogPosition) -> bool {
    match common.standing() {
        Standing::Full => common.log.is_up_to_date(last),
        Standing::Blank | Standing::CatchingUp => common.log.committed().is_zero() || !last.index.is_zero(),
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
