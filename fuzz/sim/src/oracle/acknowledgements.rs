//! Checks that acknowledged entries are durable, and that peers hold what their leader relies on
//! (`PersistBeforeSend`, `MatchAccuracy`).

use std::cmp::Ordering;
use std::collections::BTreeSet;

use raft_core::{AppendEntriesReply, Heartbeat, Index, Message, NodeId, RawNode, RoleKind, Storage, Term};

use super::elections::Elections;
use super::history::History;
use super::{Check, Context, broken};
use crate::cluster::{LogModel, Raw};
use crate::coverage::Mark;
use crate::invariant::Invariant;
use crate::parts::Parts;

/// How far leaders have vouched for the log of each node.
#[derive(Debug)]
pub(super) struct Vouched {
    /// The newest term, and the last index in it.
    words: Vec<(Term, Index)>,
    /// The appends that didn't follow the log, and may be held: term, previous and last index.
    early: Vec<BTreeSet<(Term, Index, Index)>>,
}

impl Vouched {
    pub(super) fn new(nodes: usize) -> Vouched {
        Vouched { words: vec![(Term::ZERO, Index::ZERO); nodes], early: vec![BTreeSet::new(); nodes] }
    }

    /// Records an append that doesn't follow the node's log, and so says nothing about it yet.
    pub(super) fn on_early(&mut self, at: usize, term: Term, prev: Index, last: Index) {
        self.on_word(at, term, Index::ZERO);
        self.early[at].insert((term, prev, last));
    }

    /// Records an append that follows the node's log. Returns the last index that it vouches for, with the
    /// early appends that now follow too.
    pub(super) fn on_append(
        &mut self,
        at: usize,
        raw: &RawNode<impl Storage>,
        term: Term,
        mut last: Index,
    ) -> Index {
        let end = raw.inspect().last_index();
        self.early[at].retain(|(of, _, later)| *of >= raw.term() && *later > raw.commit_index());
        for (of, prev, later) in &self.early[at] {
            if *of == term && *prev <= last.max(end) && *later > end {
                last = last.max(*later);
            }
        }
        self.on_word(at, term, last);
        last
    }

    /// Records that a leader confirmed that the log agrees with its own up to `last`.
    pub(super) fn on_word(&mut self, at: usize, term: Term, last: Index) {
        let (newest, highest) = &mut self.words[at];
        match term.cmp(newest) {
            Ordering::Less => {}
            Ordering::Equal => *highest = last.max(*highest),
            Ordering::Greater => (*newest, *highest) = (term, last),
        }
    }

    /// Checks that a node acknowledges nothing beyond what its leader vouched for, because only the leader
    /// knows whether the logs agree.
    fn check<P: Parts>(&self, cx: &Context<P>, raw: &Raw<P>, term: Term, index: Index) -> Check {
        let (newest, highest) = self.words[cx.at];
        if term == newest && index > highest.max(raw.commit_index()) {
            let id = cx.node().id;
            return broken(
                Invariant::PersistBeforeSend,
                format!("node {id} acknowledges {index}, but its leader vouched only for {highest}"),
            );
        }
        Ok(())
    }
}

/// Checks that the entries that the core considers durable are on the disk (`PersistBeforeSend`).
pub(super) fn check_durable<P: Parts>(cx: &Context<P>, raw: &Raw<P>, log: &LogModel) -> Check {
    let (node, durable) = (cx.node(), raw.inspect().basic_status().durable);
    let there = log.term(durable);
    if durable > log.before() && !there.is_some_and(|there| node.disk.holds(durable, there)) {
        let held = node.disk.term_at(durable);
        return broken(
            Invariant::PersistBeforeSend,
            format!(
                "node {} considers entry {durable} of term {there:?} durable, but the disk holds term {held:?} there",
                node.id
            ),
        );
    }
    Ok(())
}

/// Checks an outgoing reply to an append (`PersistBeforeSend`).
pub(super) fn on_reply<P: Parts>(
    cx: &Context<P>,
    raw: &Raw<P>,
    (term, reply): (Term, &AppendEntriesReply),
    vouched: &Vouched,
    elections: &Elections,
    history: &History,
) -> Check {
    let (AppendEntriesReply::Accepted { index } | AppendEntriesReply::AcceptedProvisionally { index }) =
        *reply
    else {
        cx.hit(Mark::Rejected);
        return Ok(());
    };
    let node = cx.node();
    // A reply to the leader of an earlier term may leave together with the write that removes the
    // acknowledged entries.
    if index.is_zero() || node.disk.synced().term > term {
        return Ok(());
    }
    vouched.check(cx, raw, term, index)?;
    let there = elections.term_in_log_of(term, index, history);
    if there.is_some_and(|there| node.disk.holds(index, there)) {
        return Ok(());
    }
    broken(
        Invariant::PersistBeforeSend,
        format!(
            "node {} acknowledges {index} in term {term}, where its leader has an entry of term {there:?}; the disk holds term {:?}",
            node.id,
            node.disk.term_at(index)
        ),
    )
}

/// Checks that an outgoing heartbeat names no index beyond what its receiver has acknowledged.
pub(super) fn on_heartbeat(raw: &RawNode<impl Storage>, message: &Message, heartbeat: &Heartbeat) -> Check {
    if raw.role() != RoleKind::Leader || raw.term() != message.term {
        return Ok(());
    }
    let known = raw.inspect().peer(message.to).map_or(Index::ZERO, |peer| peer.match_index);
    let told = heartbeat.commit.max(heartbeat.match_position.index);
    if told > known {
        return broken(
            Invariant::HeartbeatContents,
            format!(
                "node {} is sent a heartbeat with index {told}, but has acknowledged only {known}",
                message.to
            ),
        );
    }
    Ok(())
}

/// Checks that a peer durably holds the entries up to its match index (`MatchAccuracy`). Leaders of earlier
/// terms may be mistaken. A peer that lost its disk must hold them again when it regains full standing.
pub(super) fn check_row<P: Parts>(
    cx: &Context<P>,
    raw: &Raw<P>,
    elections: &Elections,
    history: &History,
    id: NodeId,
) -> Check {
    let term = raw.term();
    if raw.role() != RoleKind::Leader || term != elections.newest_term() {
        return Ok(());
    }
    let Some(peer) = raw.inspect().peer(id) else { return Ok(()) };
    let Some(node) = cx.nodes.iter().find(|node| node.id == id) else { return Ok(()) };
    let index = peer.match_index;
    let there = elections.term_in_log_of(term, index, history);
    // The leader's own match index covers its whole log from its election on, before the log is durable. That
    // is harmless, because it commits only entries of its own term by counting.
    let own_tail = id == cx.node().id && there != Some(term);
    let holds = there.is_some_and(|there| node.disk.holds(index, there));
    if index.is_zero() || own_tail || holds || node.is_forgetful() {
        return Ok(());
    }
    broken(
        Invariant::MatchAccuracy,
        format!(
            "node {} assumes that node {id} holds entry {index} of term {there:?}, but its disk holds term {:?} there",
            cx.node().id,
            node.disk.term_at(index)
        ),
    )
}
