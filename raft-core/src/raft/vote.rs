//! The verdict on a request for a vote or a pre-vote. This module is pure.
//!
//! A voter doesn't check whether the candidate is in its configuration, because its own configuration may be
//! outdated (thesis §4.1).

use raft_proto::{LogPosition, NodeId, RequestVote};

/// The facts that a voter decides on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Voter {
    /// votedFor, in the term of the request.
    pub(crate) vote: Option<NodeId>,
    /// Whether it knows the leader of that term.
    pub(crate) has_leader: bool,
    pub(crate) log: Log,
    /// Whether a lease may rely on its promise not to vote.
    pub(crate) is_bound: bool,
    /// Whether it is still writing a vote.
    pub(crate) is_casting_vote: bool,
    /// Whether it has a higher priority than the candidate, and could campaign.
    pub(crate) has_priority: bool,
}

/// A voter's log, as far as it proves anything.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Log {
    pub(crate) last: LogPosition,
    pub(crate) has_full_standing: bool,
    pub(crate) has_committed: bool,
}

/// The decision of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Grant,
    /// With the reason, for the log.
    Refuse(&'static str),
    /// The voter doesn't reply.
    Ignore,
}

impl Log {
    /// Returns whether a candidate's log that ends at `last` is up to date (§5.4.1).
    ///
    /// Without full standing, the vote is provisional. It counts only beside votes with full standing, and
    /// those voters compare their logs. This log must then not block the only node that may campaign. But a
    /// node that knows a committed entry doesn't help to bootstrap another cluster.
    pub(crate) fn accepts(self, last: LogPosition) -> bool {
        if self.has_full_standing { last >= self.last } else { !self.has_committed || !last.index.is_zero() }
    }
}

impl Voter {
    /// Decides on the request of a candidate. The exceptions to the paper only withhold votes.
    pub(crate) fn decide(self, candidate: NodeId, request: RequestVote, is_pre_vote: bool) -> Verdict {
        // Figure 2.
        if self.vote.is_some_and(|vote| vote != candidate) {
            return Verdict::Refuse("it has voted for another node");
        }
        if !self.log.accepts(request.last) {
            return Verdict::Refuse("the candidate's log is outdated");
        }

        let is_repeated = self.vote.is_some();
        // The known leader: no other candidate can win this term.
        if self.has_leader && !is_repeated {
            return Verdict::Refuse("the term has a leader");
        }
        // The lease: the gate guards it only against requests of a higher term.
        if self.is_bound && !is_repeated && !request.by_transfer {
            return Verdict::Refuse("a lease may rely on it");
        }
        // The priority: it decides only between equal logs, because a longer log must be able to win.
        if self.has_priority && request.last <= self.log.last {
            return Verdict::Refuse("it has a higher priority");
        }
        // The empty candidate: it may have led this term and then lost its disk, so it must ask in a new
        // term. A refusal would harm a candidate whose request the network merely duplicated.
        if is_repeated && request.last.index.is_zero() && !is_pre_vote {
            return Verdict::Ignore;
        }
        // The slow vote: a new campaign would end the present one before that vote has counted.
        if self.is_casting_vote && is_pre_vote {
            return Verdict::Ignore;
        }
        Verdict::Grant
    }
}
