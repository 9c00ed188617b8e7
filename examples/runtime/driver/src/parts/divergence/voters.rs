//! Keeps the members of a group from counting different voters.
//!
//! The log has the changes of the voters, but not the initial ones. A node that replayed it on top of another
//! list would count other majorities forever. So each [`Report`] has a hash of its sender's voters.
//!
//! **A bootstrapped node accepts the start of a log only from a leader that reports the same initial
//! voters.** Otherwise it requests a snapshot, which replaces its list. It stores no entry before that, so a
//! crash changes nothing.
//!
//! A stored log may have begun without that rule, so the nodes also compare the voters of the entries that
//! they have applied. A node stops if a majority of its own voters agrees on another list.

use raft_core::{RawNode, Storage};
use raft_proto::{Body, Index, Message, NodeId};

use crate::parts::peers::Peers;
use crate::parts::roster::Roster;
use crate::protocol::report::Report;

/// The reason why a node must not store the first entries of a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Objection {
    /// The leader's report hasn't arrived yet.
    NoReport,
    /// The leader has committed entries, and doesn't report its initial voters.
    UnknownVoters,
    /// The leader has other initial voters.
    OtherVoters,
}

/// Returns the reason to drop a message, if it could begin a log that doesn't fit this node's initial voters.
pub(crate) fn objection(
    message: &Message,
    raft: &RawNode<impl Storage>,
    roster: &Roster,
    peers: &Peers,
) -> Option<Objection> {
    let Body::AppendEntries(append) = &message.body else { return None };
    let begins_log = append.prev.index.is_zero() && raft.commit_index().is_zero();
    if !begins_log || message.term < raft.term() || !peers.has_met(message.from) {
        return None;
    }
    let own = roster.voters_hash()?;
    let report = peers.report(message.from).filter(|it| it.term >= message.term);
    if report.is_none() && peers.is_connected(message.from) {
        return Some(Objection::NoReport);
    }
    match report.and_then(|it| it.voters).filter(|theirs| theirs.since.is_zero()) {
        Some(theirs) => (theirs != own).then_some(Objection::OtherVoters),
        // No snapshot exists before the first commit, and no node was added either.
        None => (!append.commit.is_zero()).then_some(Objection::UnknownVoters),
    }
}

/// A difference between the voters of this node and those of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mismatch {
    pub(crate) peer: NodeId,
    /// Whether at least half of the compared nodes differ from this one.
    pub(crate) is_suspect: bool,
    /// Whether a majority of this node's voters has one other list.
    pub(crate) is_outvoted: bool,
}

/// Compares the voters of this node, which has applied the log up to an index, with the peers' reports.
pub(crate) fn mismatch(
    applied: Index,
    raft: &RawNode<impl Storage>,
    roster: &Roster,
    peers: &Peers,
) -> Option<Mismatch> {
    let own = roster.voters_hash()?;
    // Both hashes must hold for one entry. A node that has applied none may still get a snapshot.
    let comparable = |report: &Report| {
        let (first, last) = (own.since.max(Index::new(1)), applied.min(report.applied));
        report.voters.filter(|theirs| first.max(theirs.since) <= last).map(|theirs| theirs.hash)
    };
    let hash_of = |id| peers.report(id).and_then(comparable);
    let differing = || peers.connected().filter(|id| hash_of(*id).is_some_and(|hash| hash != own.hash));
    let peer = differing().next()?;
    let agreeing = peers.connected().filter(|id| hash_of(*id) == Some(own.hash)).count();
    let has_majority = |other| raft.membership().voters().is_quorum(|id| hash_of(id) == hash_of(other));
    Some(Mismatch {
        peer,
        is_suspect: differing().count() > agreeing,
        is_outvoted: differing().any(has_majority),
    })
}
