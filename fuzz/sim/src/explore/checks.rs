//! The invariants that concern a single node. See [`Invariant`].

use raft_core::{
    AppendEntriesReply, Body, Message, NodeId, Ready, RoleKind, Standing, Status, Storage, Term,
};

use super::cell::position;
use super::node::Node;
use crate::invariant::Invariant;
use crate::members::Members;
use crate::violation::{Check, broken};

/// Checks a node after an input: its log is the one that it wrote, and a leader only appended to it. `led` is
/// the term that it led before. A read of its disk may only have failed if it `needs_snapshot`.
pub(super) fn step(before: &Node, node: &Node, led: Option<Term>, needs_snapshot: bool) -> Check {
    let id = node.id;
    let consistent = node.raw.check_invariants();
    consistent.or_else(|why| broken(Invariant::InternalConsistency, format!("node {id}: {why}")))?;
    let (now, last) = (node.raw.inspect().basic_status(), node.raw.inspect().last_position());
    let log = node.log();
    if log.len() != position(last.index.get()) || log.last().is_some_and(|cell| cell.term != last.term) {
        return broken(Invariant::ContiguousLog, format!("the writes of node {id} don't add up to its log"));
    }
    if !log.is_sorted_by_key(|cell| cell.term) {
        return broken(Invariant::LogMatching, format!("the terms decrease in the log of node {id}"));
    }
    let durable = position(now.durable.get());
    if !log.iter().take(durable).eq(node.durable_log().iter().take(durable)) {
        return broken(
            Invariant::ContiguousLog,
            format!("node {id} believes that its log is durable up to {durable}, but it isn't"),
        );
    }
    if now.counters.storage_failures > before.raw.inspect().basic_status().counters.storage_failures
        && !needs_snapshot
    {
        return broken(
            Invariant::ContiguousLog,
            format!("node {id} reads entries that its disk doesn't have"),
        );
    }
    if now.role == RoleKind::Leader && Some(now.term) == led && !log.starts_with(&before.log()) {
        return broken(Invariant::LeaderAppendOnly, format!("leader {id} changes its log"));
    }
    Ok(())
}

/// Checks that a pre-vote changed nothing since the status `before`.
pub(super) fn pre_vote(node: &Node, before: &Status) -> Check {
    let now = node.raw.inspect().basic_status();
    let state = (now.term, now.vote, now.role, now.commit, now.last);
    if state != (before.term, before.vote, before.role, before.commit, before.last) {
        return broken(Invariant::PreVotePurity, format!("a pre-vote changes node {}", node.id));
    }
    Ok(())
}

/// Checks what a node reports to its caller.
pub(super) fn ready(id: NodeId, ready: &Ready) -> Check {
    if let Some(error) = &ready.storage_error {
        return broken(
            Invariant::StorageContract,
            format!("node {id} reports a storage error, but its storage works: {error}"),
        );
    }
    for read in &ready.read_states {
        let floor = read.context.first().copied().unwrap_or_default();
        if read.index.get() < u64::from(floor) {
            return broken(
                Invariant::Linearizability,
                format!("a read at index {} misses entries committed before it, up to {floor}", read.index),
            );
        }
    }
    Ok(())
}

/// Checks a node's status after a call against the one before.
pub(super) fn progress(node: &Node, last: &Status, now: &Status) -> Check {
    let id = node.id;
    let votes_anew = now.term == last.term && last.vote.is_some() && now.vote != last.vote;
    if now.term < last.term || votes_anew || now.commit < last.commit || now.applied < last.applied {
        return broken(
            Invariant::Monotonicity,
            format!("the term, vote, commit index or applied index of node {id} goes back"),
        );
    }
    match now.lost {
        Some(lost) if !node.was_wiped => broken(
            Invariant::DataLoss,
            format!("node {id} believes that it lost entries, up to {}", lost.acknowledged),
        ),
        Some(_) | None => Ok(()),
    }
}

/// Checks that a node that campaigns is a voter, isn't catching up, and has applied all committed membership
/// changes.
pub(super) fn campaign(before: &Node, now: &Status, members: &Members) -> Check {
    let id = before.id;
    if !members.is_voter(id) {
        return broken(Invariant::VotersCampaign, format!("node {id} campaigns but isn't a voter"));
    }
    if now.standing == Standing::CatchingUp {
        return broken(Invariant::DataLoss, format!("node {id} campaigns although it is catching up"));
    }
    let (applied, commit) = (position(now.applied.get()), position(now.commit.get()));
    if before.log().iter().take(commit).skip(applied).any(|cell| cell.is_change) {
        return broken(
            Invariant::AppliedBeforeCampaign,
            format!("node {id} campaigns before it has applied a committed membership change"),
        );
    }
    Ok(())
}

/// Checks that everything that a message promises is durable. `vote` is the candidate that it votes for.
pub(super) fn promise(node: &Node, message: &Message, vote: Option<NodeId>) -> Check {
    let storage = node.raw.storage();
    let (state, term) = (storage.hard_state(), message.term);
    let early = |what: &str| {
        broken(
            Invariant::PersistBeforeSend,
            format!("node {} sends {what} of term {term} before it is durable", node.id),
        )
    };
    let kept = |candidate| state.term > term || (state.term == term && state.vote == Some(candidate));
    if vote.is_some_and(|candidate| !kept(candidate)) {
        return early("a vote");
    }
    if let Body::AppendEntriesReply(
        AppendEntriesReply::Accepted { index } | AppendEntriesReply::AcceptedProvisionally { index },
    ) = &message.body
    {
        // An old leader may be answered after a newer one has truncated this log.
        if *index > storage.last_index().unwrap_or_default() && state.term == term {
            return early("an acknowledgement");
        }
    }
    // Pre-votes change nothing, and answers to heartbeats promise nothing.
    let promises_nothing = matches!(
        message.body,
        Body::PreVote(_)
            | Body::PreVoteReply(_)
            | Body::HeartbeatReply(_)
            | Body::ReadIndex(_)
            | Body::Propose(_)
    );
    if !promises_nothing && state.term < term {
        return early("a message");
    }
    Ok(())
}
