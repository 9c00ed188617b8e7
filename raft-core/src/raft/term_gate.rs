//! Validates each message, and decides what its term means for the node (§5.1).
//!
//! ```text
//!                     lower term              same term            higher term
//!   AppendEntries   │ reply with our term ¹ │ delivered ²         │ follow the sender in that term
//!   Heartbeat       │ reply with our term ¹ │ delivered ²         │ follow the sender in that term
//!   InstallSnapshot │ dropped               │ delivered ²         │ follow the sender in that term
//!   RequestVote     │ dropped ³             │ delivered           │ dropped ⁴, or step down
//!   PreVote         │ refused               │ delivered           │ dropped ⁴, or delivered
//!   pre-vote grant  │ dropped               │ dropped             │ delivered if it is for the next term ⁵
//!   pre-vote refusal│ delivered ⁶           │ delivered           │ step down ⁷
//!   vote            │ dropped               │ delivered           │ step down ⁷
//!   other replies   │ dropped               │ delivered           │ step down ⁸
//!   Ticket          │ dropped               │ delivered           │ step down
//!   Receipt         │ delivered             │ delivered           │ step down
//!   Propose, ReadIndex: no term, delivered
//! ```
//!
//! 1. Only with pre-vote or check-quorum, or if the node can't campaign. Otherwise a stale leader might never
//!    learn of the higher term (thesis §9.6).
//! 2. A candidate or pre-candidate becomes a follower of the sender first, because it has lost the election.
//! 3. Refused if this node can't campaign, or if the sender isn't a voter in its configuration. The sender
//!    may need this vote, and no campaign of this node would ever tell it the term.
//! 4. Dropped while a leader is active, to keep disruptive nodes from deposing it (thesis §4.2.3). Only with
//!    check-quorum, and not if the leader itself campaigns or has requested the campaign.
//! 5. A grant repeats the term that the pre-candidate asked for, which is the one after its own. A grant of
//!    any other term is a late reply to an earlier request.
//! 6. Only to a node that campaigns. A voter refuses in its own term, which may be lower. The refusal doesn't
//!    count as a vote, but the commit index in it is valid in any term.
//! 7. A candidate or pre-candidate campaigns again with the next tick. The voter refused only because of the
//!    term, and may be campaigning itself, in a configuration without this node. With equal timeouts, it
//!    would always be a term ahead.
//! 8. A leader or pre-candidate that gets the reply of note 1 may [ask for pre-votes](super::succession) with
//!    the next tick. A pre-candidate's timeout also stays over if it refuses a vote.

#[cfg(test)]
mod tests;

use raft_proto::{
    AppendEntries, AppendEntriesReply, Body, Entry, Index, LogPosition, Message, NodeId, Payload, Receipt,
    Snapshot, Term, VoteReply,
};

use super::common::Timer;
use super::message_kind::MessageKind;
use crate::error::StepError;
use crate::membership::Configuration;
use crate::report::RoleKind;

/// The part of the node's state on which the decision depends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct View {
    pub(crate) term: Term,
    pub(crate) role: RoleKind,
    /// Whether the node must ignore campaigns because a leader was active recently, or because it promised
    /// to.
    pub(crate) in_lease: bool,
    /// Whether the node replies to messages of a lower term.
    pub(crate) answers_lower_terms: bool,
    /// Whether the node can campaign, and the sender is a voter in its configuration. If so, the node's own
    /// campaigns tell the sender the term.
    pub(crate) reaches_sender: bool,
    /// Whether the node asks for pre-votes at once if it steps down without a successor.
    pub(crate) asks_again: bool,
}

/// The decision about a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Drop the message.
    Drop(Dropped),
    /// Send only this reply.
    Answer(Body),
    /// Pass the message to the current role.
    Deliver,
    /// Become a follower, then pass the message to the new role.
    Follow { term: Term, leader: Option<NodeId>, timer: Timer },
}

/// The reason for dropping a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dropped {
    /// The message has a lower term than the node.
    LowerTerm,
    /// A leader was active within an election timeout.
    InLease,
    /// The message grants a pre-vote for a term in which this node wouldn't campaign.
    OtherTerm,
}

impl core::fmt::Display for Dropped {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Dropped::LowerTerm => "its term is over",
            Dropped::InLease => "a leader was active within an election timeout",
            Dropped::OtherTerm => "it grants a pre-vote for another term",
        })
    }
}

/// Returns whether a message goes straight to the current role, as nearly all do. `campaigns` is true for
/// candidates and pre-candidates, which must first follow any leader of their term.
#[cfg_attr(not(target_os = "none"), inline(always))]
pub(crate) fn passes(term: Term, campaigns: bool, message: &Message) -> bool {
    let grants_pre_vote = grants_pre_vote(&message.body);
    let kind = MessageKind::of(&message.body);
    let outruns = campaigns && kind.from_leader;
    !kind.has_term || (message.term == term && !grants_pre_vote && !outruns)
}

/// Decides what a message's term means for the node.
pub(crate) fn judge(view: &View, message: &Message) -> Verdict {
    let campaigns = matches!(view.role, RoleKind::PreCandidate | RoleKind::Candidate);
    if passes(view.term, campaigns, message) {
        return Verdict::Deliver;
    }
    if grants_pre_vote(&message.body) {
        let asked = message.term == view.term.next();
        return if asked { Verdict::Deliver } else { Verdict::Drop(Dropped::OtherTerm) };
    }
    if message.term < view.term {
        return judge_lower(view, &message.body);
    }
    let leads = MessageKind::of(&message.body).from_leader.then_some(message.from);
    if message.term > view.term {
        return judge_higher(view, message, leads);
    }
    Verdict::Follow { term: message.term, leader: leads, timer: Timer::Restart }
}

fn judge_lower(view: &View, body: &Body) -> Verdict {
    match body {
        Body::PreVoteReply(_) if matches!(view.role, RoleKind::PreCandidate | RoleKind::Candidate) => {
            Verdict::Deliver
        }
        Body::AppendEntries(_) | Body::Heartbeat(_) if view.answers_lower_terms => {
            Verdict::Answer(Body::AppendEntriesReply(AppendEntriesReply::Accepted { index: Index::ZERO }))
        }
        Body::Receipt(_) => Verdict::Deliver,
        Body::PreVote(_) => Verdict::Answer(Body::PreVoteReply(VoteReply::REFUSED)),
        Body::RequestVote(_) if !view.reaches_sender => {
            Verdict::Answer(Body::RequestVoteReply(VoteReply::REFUSED))
        }
        Body::AppendEntries(_)
        | Body::Heartbeat(_)
        | Body::AppendEntriesReply(_)
        | Body::RequestVote(_)
        | Body::RequestVoteReply(_)
        | Body::PreVoteReply(_)
        | Body::InstallSnapshot(_)
        | Body::HeartbeatReply(_)
        | Body::TransferLeader(_)
        | Body::TimeoutNow
        | Body::Propose(_)
        | Body::ReadIndex(_)
        | Body::ReadIndexReply(_)
        | Body::Ticket(_) => Verdict::Drop(Dropped::LowerTerm),
    }
}

fn judge_higher(view: &View, message: &Message, leads: Option<NodeId>) -> Verdict {
    let step_down = |timer| Verdict::Follow { term: message.term, leader: leads, timer };
    match &message.body {
        Body::RequestVote(vote) | Body::PreVote(vote) if view.in_lease && !vote.by_transfer => {
            Verdict::Drop(Dropped::InLease)
        }
        Body::PreVote(_) => Verdict::Deliver,
        Body::AppendEntriesReply(_) if view.asks_again => step_down(Timer::End),
        Body::RequestVote(_) if view.role == RoleKind::Follower => step_down(Timer::Keep),
        Body::RequestVote(_) if view.asks_again && view.role == RoleKind::PreCandidate => {
            step_down(Timer::End)
        }
        Body::RequestVoteReply(_) if view.role == RoleKind::Candidate => step_down(Timer::End),
        Body::PreVoteReply(_) if view.role == RoleKind::PreCandidate => step_down(Timer::End),
        Body::RequestVote(_)
        | Body::RequestVoteReply(_)
        | Body::PreVoteReply(_)
        | Body::AppendEntries(_)
        | Body::AppendEntriesReply(_)
        | Body::InstallSnapshot(_)
        | Body::Heartbeat(_)
        | Body::HeartbeatReply(_)
        | Body::TransferLeader(_)
        | Body::TimeoutNow
        | Body::Propose(_)
        | Body::ReadIndex(_)
        | Body::ReadIndexReply(_)
        | Body::Ticket(_)
        | Body::Receipt(_) => step_down(Timer::Restart),
    }
}

/// Returns whether the message grants a pre-vote. Only then does it carry the term that the candidate asked
/// for.
fn grants_pre_vote(body: &Body) -> bool {
    matches!(body, Body::PreVoteReply(VoteReply::Granted | VoteReply::Provisional))
}

/// Checks that a message from the network is valid in itself, whatever the node's term and role.
#[cfg_attr(not(target_os = "none"), inline(always))]
pub(crate) fn validate(id: NodeId, membership: &Configuration, message: &Message) -> Result<(), StepError> {
    if message.to != id {
        return Err(StepError::NotForThisNode { to: message.to });
    }
    // A forwarded message keeps its original sender, so it may return to that node. A `TransferLeader` names
    // the transferee as its sender.
    let kind = MessageKind::of(&message.body);
    let keeps_sender = !kind.has_term || matches!(message.body, Body::TransferLeader(_));
    if message.from == id && !keeps_sender {
        return Err(StepError::FromThisNode);
    }
    // A joining node asks its leader for a read index before it knows any member.
    let joins = membership.is_empty() && matches!(message.body, Body::ReadIndexReply(_));
    if kind.is_reply && !membership.contains(message.from) && !joins {
        return Err(StepError::UnknownPeer(message.from));
    }
    if !kind.has_term {
        if !message.term.is_zero() {
            return Err(StepError::TermNotExpected(message.term));
        }
    } else if message.term.is_zero() || message.term > Term::LIMIT {
        return Err(StepError::TermOutOfRange(message.term));
    }
    match &message.body {
        Body::Propose(propose) if propose.entries.is_empty() => Err(StepError::EmptyProposal),
        Body::Propose(propose) => validate_proposal(&propose.entries),
        Body::Ticket(ticket) => validate_proposal(&ticket.entries),
        Body::Receipt(Receipt { refusal: 0, value, .. }) => in_range(Index::new(*value)),
        Body::AppendEntries(append) => validate_append(message.term, append),
        Body::AppendEntriesReply(
            AppendEntriesReply::Accepted { index } | AppendEntriesReply::AcceptedProvisionally { index },
        ) => in_range(*index),
        Body::AppendEntriesReply(AppendEntriesReply::Rejected { rejected, hint }) => {
            in_range(*rejected)?;
            in_range(hint.index)
        }
        Body::AppendEntriesReply(AppendEntriesReply::SnapshotWanted { at_least }) => in_range(*at_least),
        Body::RequestVote(vote) | Body::PreVote(vote) => in_range(vote.last.index),
        Body::InstallSnapshot(install) => validate_snapshot(message.term, &install.snapshot),
        Body::Heartbeat(heartbeat) => {
            in_range(heartbeat.commit)?;
            in_range(heartbeat.match_position.index)
        }
        Body::ReadIndexReply(reply) => in_range(reply.index),
        Body::RequestVoteReply(_)
        | Body::PreVoteReply(_)
        | Body::HeartbeatReply(_)
        | Body::TransferLeader(_)
        | Body::TimeoutNow
        | Body::ReadIndex(_)
        | Body::Receipt(_) => Ok(()),
    }
}

fn in_range(index: Index) -> Result<(), StepError> {
    if index > Index::LIMIT { Err(StepError::IndexOutOfRange(index)) } else { Ok(()) }
}

fn validate_proposal(entries: &[Entry]) -> Result<(), StepError> {
    if entries.iter().any(|entry| entry.position() != LogPosition::ZERO) {
        return Err(StepError::ProposalHasPosition);
    }
    let leaders_own = |entry: &Entry| match entry.payload {
        Payload::TermStart | Payload::RefusedChange | Payload::LeaveJoint => true,
        Payload::Normal(_) | Payload::ConfChange(_) | Payload::ConfChangeV2(_) => false,
    };
    if entries.iter().any(leaders_own) {
        return Err(StepError::ProposalOfLeadersOwn);
    }
    Ok(())
}

fn validate_append(term: Term, append: &AppendEntries) -> Result<(), StepError> {
    in_range(append.commit)?;
    in_range(append.prev.index)?;
    let mut last = append.prev;
    for Entry { term, index, .. } in &append.entries {
        if *index != last.index.next() {
            return Err(StepError::EntriesNotContiguous);
        }
        if *term < last.term {
            return Err(StepError::EntryTermsOutOfOrder);
        }
        last = LogPosition::new(*term, *index);
    }
    in_range(last.index)?;
    if !append.entries.is_empty() && last.term > term {
        return Err(StepError::EntryTermsOutOfOrder);
    }
    Ok(())
}

fn validate_snapshot(term: Term, snapshot: &Snapshot) -> Result<(), StepError> {
    let metadata = &snapshot.metadata;
    in_range(metadata.index)?;
    if metadata.index.is_zero() || metadata.term.is_zero() {
        return Err(StepError::EmptySnapshot);
    }
    if metadata.term > term {
        return Err(StepError::SnapshotTermOutOfRange(metadata.term));
    }
    Configuration::from_conf_state(&metadata.conf_state).map(|_| ()).map_err(StepError::SnapshotConfState)
}
