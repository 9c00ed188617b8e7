//! Measures whether entries are forwarded, committed, replicated and applied in time, and whether reads are
//! confirmed. This happens once in each tick, so a write costs nothing.

use std::collections::BTreeMap;

use raft_core::{RawNode, Ready, Storage};
use raft_proto::{Body, Index, NodeId};

use crate::health::ProblemKind;
use crate::parts::part::{Moment, Part};
use crate::parts::peers::Peers;
use crate::parts::raft_ext::{RaftExt, SILENT_TIMEOUTS};
use crate::parts::roster::Roster;

/// The number of election timeouts that each stage may take.
const STAGE_TIMEOUTS: u64 = 3;

/// Times how long one counter needs to reach a value of another. So a stage that moves but falls further and
/// further behind is late, too, and one that is always a little behind is not.
#[derive(Debug, Default)]
struct Stage {
    goal: u64,
    /// The ticks since the goal was set.
    age: u64,
    is_late: bool,
}

impl Stage {
    /// Counts a tick. A late stage stays late until it has finished, or has reached a goal in time.
    fn tick(&mut self, reached: u64, wanted: u64, limit: u64) {
        self.age += 1;
        if reached >= self.goal.min(wanted) {
            *self = Stage { goal: wanted, age: 0, is_late: self.age > limit && reached < wanted };
        } else {
            self.is_late |= self.age > limit;
        }
    }
}

/// A member, as its leader sees it.
#[derive(Debug)]
struct Follower {
    stored: Stage,
    /// The tick of its last message, or at which this node became its leader.
    active_at: u64,
}

/// The stages of a group on this node.
#[derive(Debug, Default)]
pub(crate) struct Stages {
    forwarded: Stage,
    committed: Stage,
    applied: Stage,
    followers: BTreeMap<NodeId, Follower>,
    /// The number of ticks for which the leader has seemed to get no messages from this node.
    isolated: u64,
    /// The tick at which this leader has last taken no commands, because it hadn't applied enough of its log.
    closed_at: Option<u64>,
    /// The number of ticks for which reads have waited on this leader, without any being confirmed.
    read_wait: u64,
}

impl Stages {
    /// Counts a tick. The applier has finished the entries up to `applied`, and got those up to `handed`. The
    /// leader has `answered` the forwarded requests up to that id, and `sent` is the id of the last one.
    pub(crate) fn tick(
        &mut self,
        (applied, handed): (Index, Index),
        (answered, sent): (u64, u64),
        raft: &RawNode<impl Storage>,
        peers: &Peers,
        now: u64,
    ) {
        let (limit, commit) = (raft.timeouts(STAGE_TIMEOUTS), raft.commit_index().get());
        let is_isolated = reported_verdict(raft, peers) == Some(ProblemKind::Isolated);
        self.isolated = if is_isolated { self.isolated + 1 } else { 0 };
        // Entries that the applier hasn't got wait for the disk or for other nodes.
        let due = if applied < handed { commit } else { applied.get() };
        self.applied.tick(applied.get(), due, limit);
        self.forwarded.tick(answered, sent, limit);
        if !raft.leads() {
            (self.committed, self.followers, self.read_wait) = Default::default();
            return;
        }
        self.read_wait = if raft.inspect().pending_reads() > 0 { self.read_wait + 1 } else { 0 };
        self.committed.tick(commit, raft.inspect().last_index().get(), limit);
        self.followers.retain(|id, _| raft.membership().contains(*id));
        for peer in raft.inspect().progress().into_iter().filter(|peer| peer.id != raft.id()) {
            let new = Follower { stored: Stage::default(), active_at: now };
            let follower = self.followers.entry(peer.id).or_insert(new);
            follower.stored.tick(peer.match_index.get(), commit, limit);
            follower.active_at = follower.active_at.max(peers.last_active(peer.id).unwrap_or(0));
        }
    }

    /// Notes whether a read was confirmed, for this node or for a follower.
    pub(crate) fn on_ready(&mut self, ready: &Ready) {
        let has_reply = || ready.messages.iter().any(|it| matches!(it.body, Body::ReadIndexReply(_)));
        if self.read_wait > 0 && (!ready.read_states.is_empty() || has_reply()) {
            self.read_wait = 0;
        }
    }

    /// Returns whether this leader should begin a read of its own, to learn whether it still has a quorum. A
    /// voter that catches up responds to heartbeats and so keeps its leader in office, but may not count.
    pub(crate) fn doubts_quorum(
        &self,
        raft: &RawNode<impl Storage>,
        roster: &Roster,
        peers: &Peers,
        now: u64,
    ) -> bool {
        if !raft.leads() || !raft.inspect().has_committed_in_term() || raft.inspect().pending_reads() > 0 {
            return false;
        }
        let responds = |id: &NodeId| self.verdict_on(*id, raft, peers, now) != Some(ProblemKind::Isolated);
        let catches_up = |id: &NodeId| raft.inspect().peer(*id).is_some_and(|peer| !peer.caught_up);
        let state = roster.conf_state();
        [&state.voters, &state.voters_outgoing].into_iter().any(|voters| {
            let (behind, counted): (Vec<NodeId>, Vec<NodeId>) =
                voters.iter().copied().filter(responds).partition(catches_up);
            !behind.is_empty() && counted.len() * 2 <= voters.len()
        })
    }

    /// Returns whether this node leads, and its reads wait too long for a quorum.
    pub(crate) fn are_reads_late(&self, raft: &RawNode<impl Storage>) -> bool {
        raft.leads() && self.read_wait > raft.timeouts(STAGE_TIMEOUTS)
    }

    pub(crate) fn on_closed(&mut self, now: u64) {
        self.closed_at = Some(now);
    }

    pub(crate) fn is_applying_late(&self) -> bool {
        self.applied.is_late
    }

    pub(crate) fn is_forwarding_late(&self) -> bool {
        self.forwarded.is_late
    }

    /// Returns the problem that this leader sees and a member can't.
    pub(crate) fn verdict_on(
        &self,
        id: NodeId,
        raft: &RawNode<impl Storage>,
        peers: &Peers,
        now: u64,
    ) -> Option<ProblemKind> {
        let (follower, peer) = (self.followers.get(&id)?, raft.inspect().peer(id)?);
        let commit = raft.commit_index();
        let is_silent = now.saturating_sub(follower.active_at) > raft.timeouts(SILENT_TIMEOUTS);
        let is_closed = self.closed_at.is_some_and(|tick| now - tick <= raft.timeouts(SILENT_TIMEOUTS));
        if is_silent || !peers.is_connected(id) {
            Some(ProblemKind::Isolated)
        } else if self.are_commits_late(raft)
            || self.are_reads_late(raft)
            || (is_closed && self.applied.is_late)
        {
            Some(ProblemKind::NoCommit)
        } else {
            (follower.stored.is_late && peer.match_index < commit).then_some(ProblemKind::Lagging)
        }
    }

    /// Returns the verdicts for this node's report.
    pub(crate) fn verdicts(
        &self,
        raft: &RawNode<impl Storage>,
        peers: &Peers,
        now: u64,
    ) -> Vec<(NodeId, ProblemKind)> {
        self.followers.keys().filter_map(|id| Some((*id, self.verdict_on(*id, raft, peers, now)?))).collect()
    }

    /// Returns the leader's verdict on this node, if it holds.
    pub(crate) fn verdict(
        &self,
        is_asleep: bool,
        raft: &RawNode<impl Storage>,
        peers: &Peers,
    ) -> Option<ProblemKind> {
        reported_verdict(raft, peers).filter(|kind| match kind {
            // After a start, the leader's connection may be the first one.
            ProblemKind::Isolated => is_asleep || self.isolated > raft.timeouts(SILENT_TIMEOUTS),
            // A group only sleeps once everything is applied.
            _ => !is_asleep,
        })
    }

    /// Returns whether this node leads, and its entries wait too long for their commit.
    fn are_commits_late(&self, raft: &RawNode<impl Storage>) -> bool {
        self.committed.is_late && raft.commit_index() < raft.inspect().last_index()
    }

    /// Returns whether commits are late, or haven't begun in this term. Leaders that can't commit may replace
    /// each other before any of them is late, unless there is only one voter.
    pub(crate) fn lacks_commits(&self, raft: &RawNode<impl Storage>, roster: &Roster) -> bool {
        let is_earlier = raft.inspect().term_at(raft.commit_index()) != Some(raft.term());
        self.are_commits_late(raft) || (is_earlier && roster.conf_state().voters != [raft.id()])
    }
}

/// Returns the verdict on this node in its leader's last report.
fn reported_verdict(raft: &RawNode<impl Storage>, peers: &Peers) -> Option<ProblemKind> {
    let leader = raft.other_leader().filter(|leader| peers.has_met(*leader))?;
    // A leader reports only to the nodes that have connected to it at least once.
    let Some(report) = peers.report(leader) else { return Some(ProblemKind::Isolated) };
    report.verdicts.iter().find(|(id, _)| *id == raft.id()).map(|(_, kind)| *kind)
}

impl Part for Stages {
    /// The other work that it times keeps the group awake by itself. A read outlasts its caller.
    fn needs_ticks(&self, _: &Moment) -> bool {
        self.read_wait > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the ticks in which a stage is late that gets ten entries in each tick.
    fn late(reached: impl Fn(u64) -> u64) -> Vec<u64> {
        let mut stage = Stage::default();
        let is_late = |now: &u64| {
            stage.tick(reached(*now), now * 10, 30);
            stage.is_late
        };
        (1..500).filter(is_late).collect()
    }

    #[test]
    fn a_stage_is_late_for_as_long_as_its_entries_wait_too_long() {
        assert!(late(|now| now.saturating_sub(30) * 10).is_empty());
        assert_eq!(late(|now| now.saturating_sub(40) * 10), Vec::from_iter(32..500));
        assert_eq!(late(|now| now * 5), Vec::from_iter(63..500));
        assert_eq!(late(|now| if now < 100 { 0 } else { now * 10 }), Vec::from_iter(32..100));
    }
}
