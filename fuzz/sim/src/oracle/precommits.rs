//! Checks a follower that commits an entry before its leader does (`LeadersCommit`, `QuorumDurability`).

use std::collections::BTreeMap;

use raft_core::{Body, Index, LogPosition, Message, RoleKind, Term};

use super::proof::contexts;
use super::{Check, Context, broken};
use crate::cluster::{Node, Raw};
use crate::coverage::InputMark;
use crate::invariant::Invariant;
use crate::members::{Members, Set};
use crate::parts::Parts;

/// The past that these checks need. The vectors have an item for each node.
#[derive(Debug)]
pub(super) struct Precommits {
    /// The highest precommit that has reached it.
    received: Vec<LogPosition>,
    /// The last entry of each term that any of its disks has ended with.
    stored: Vec<BTreeMap<Term, Index>>,
}

impl Precommits {
    pub(super) fn new(nodes: usize) -> Precommits {
        Precommits { received: vec![LogPosition::ZERO; nodes], stored: vec![BTreeMap::new(); nodes] }
    }

    pub(super) fn on_arrival<P: Parts>(&mut self, cx: &Context<P>, message: &Message) {
        match &message.body {
            Body::Heartbeat(heartbeat) => {
                if let Some(index) = contexts::precommit_in(&heartbeat.context) {
                    self.received[cx.at] = self.received[cx.at].max(LogPosition::new(message.term, index));
                }
            }
            Body::HeartbeatReply(reply) => {
                let is_echo = contexts::precommit_in(&reply.context).is_some();
                cx.coverage.hit_input(is_echo, InputMark::PrecommitDeclined);
            }
            Body::ReadIndexReply(reply) => {
                let is_marked = contexts::is_precommitted(reply.id, &reply.context);
                cx.coverage.hit_input(is_marked, InputMark::PrecommittedRead);
            }
            _ => {}
        }
    }

    pub(super) fn on_durable<P: Parts>(&mut self, cx: &Context<P>) {
        if cx.node().prefers_precommits {
            let last = cx.node().disk.last_position();
            let stored = self.stored[cx.at].entry(last.term).or_default();
            *stored = last.index.max(*stored);
        }
    }

    /// Checks a follower that is the first to commit `entry`, which is of its term. `members` is the
    /// configuration at that index, which the follower itself may not have applied yet.
    pub(super) fn check_first<P: Parts>(
        &self,
        cx: &Context<P>,
        entry: LogPosition,
        members: Members,
    ) -> Check {
        let (node, received) = (cx.node(), self.received[cx.at]);
        let id = node.id;
        if !node.uses_precommits || received < entry {
            return broken(
                Invariant::LeadersCommit,
                format!("follower {id} commits {entry} without a precommit"),
            );
        }
        let holds = |node: &Node<P>| node.disk.holds(entry.index, entry.term);
        // As for a leader, a voter counts that has lost the entry since. It can't help to elect a leader that
        // lacks the entry.
        let (mut holders, mut losers) = (Set::EMPTY, Set::EMPTY);
        for (other, stored) in cx.nodes.iter().zip(&self.stored) {
            if holds(other) {
                holders = holders.with(other.id);
            } else if other.is_forgetful() && stored.get(&entry.term) >= Some(&entry.index) {
                losers = losers.with(other.id);
            }
        }
        if !holds(node) || !members.is_quorum(holders.or(losers)) {
            return broken(
                Invariant::QuorumDurability,
                format!(
                    "follower {id} commits {entry}, but only the disks of [{holders}] hold it: {members}"
                ),
            );
        }
        let leads = |raw: &Raw<P>| raw.role() == RoleKind::Leader && raw.term() == entry.term;
        let has_leader = cx.nodes.iter().filter_map(|node| node.raw.as_ref()).any(leads);
        cx.coverage.hit_input(true, InputMark::FollowerCommitsFirst);
        cx.coverage.hit_input(members.is_joint(), InputMark::FollowerCommitsInJoint);
        cx.coverage.hit_input(!has_leader, InputMark::FollowerCommitsLate);
        cx.coverage.hit_input(!members.is_quorum(holders), InputMark::FollowerCommitsAfterLoss);
        Ok(())
    }
}
