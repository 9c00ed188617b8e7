//! Measures whether entries are forwarded, committed, replicated and applied in time. This happens once in
//! each tick, so a write costs nothing.

use std::collections::BTreeMap;

use raft_core::{RoleKind, Storage};
use raft_proto::NodeId;

use super::Driver;
use super::delivery::Delivery;
use crate::health::ProblemKind;
use crate::machine::Machine;

/// The number of election timeouts that each stage may take.
const STAGE_TIMEOUTS: u64 = 3;
/// The number of election timeouts after which a silent node counts as gone.
const SILENT_TIMEOUTS: u64 = 2;

/// Times how long one counter needs to reach a value of another. So a stage that moves but falls further and
/// further behind is late, too, and one that is always a little behind is not.
#[derive(Debug, Default)]
pub(super) struct Stage {
    goal: u64,
    /// The ticks since the goal was set.
    age: u64,
    pub(super) is_late: bool,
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
pub(super) struct Stages {
    pub(super) forwarded: Stage,
    committed: Stage,
    pub(super) applied: Stage,
    followers: BTreeMap<NodeId, Follower>,
    /// The number of ticks for which the leader has seemed to get no messages from this node.
    isolated: u64,
}

impl<M: Machine, S: Storage> Driver<M, S> {
    fn timeouts(&self, count: u64) -> u64 {
        u64::from(self.election_ticks()) * count
    }

    /// Handles a tick.
    pub(super) fn time_stages(&mut self) {
        let (limit, commit) = (self.timeouts(STAGE_TIMEOUTS), self.raft.commit_index().get());
        let is_isolated = self.reported_verdict() == Some(ProblemKind::Isolated);
        let stages = &mut self.stages;
        stages.isolated = if is_isolated { stages.isolated + 1 } else { 0 };
        // Entries that the applier hasn't got wait for the disk or for other nodes.
        let Delivery { applied, handed, .. } = &self.delivery;
        let due = if *applied < handed.index { commit } else { applied.get() };
        stages.applied.tick(applied.get(), due, limit);
        let (answered, sent) = self.forwarding.progress();
        stages.forwarded.tick(answered, sent, limit);
        if self.raft.role() != RoleKind::Leader {
            (stages.committed, stages.followers) = Default::default();
            return self.wake_silent_leader();
        }
        stages.committed.tick(commit, self.raft.last_index().get(), limit);
        stages.followers.retain(|id, _| self.raft.membership().contains(*id));
        for peer in self.raft.progress().into_iter().filter(|peer| peer.id != self.raft.id()) {
            let new = Follower { stored: Stage::default(), active_at: self.ticks };
            let follower = stages.followers.entry(peer.id).or_insert(new);
            follower.stored.tick(peer.match_index.get(), commit, limit);
            follower.active_at = follower.active_at.max(*self.peers.last_active.get(&peer.id).unwrap_or(&0));
        }
    }

    /// Wakes a leader that may have fallen asleep without this learner. A voter does that by campaigning.
    fn wake_silent_leader(&mut self) {
        if self.raft.membership().is_learner(self.raft.id())
            && let Some(leader) = self.other_leader().filter(|id| self.peers.connected.contains(id))
            && let silence @ 1.. = self.raft.basic_status().election_elapsed
            && silence.is_multiple_of(self.election_ticks())
        {
            self.forwarding.wake(leader);
        }
    }

    /// Returns the leader, unless it has been silent for long. The core of a node that can't campaign keeps
    /// its leader forever.
    pub(super) fn active_leader(&self) -> Option<NodeId> {
        let silence = || u64::from(self.raft.basic_status().election_elapsed);
        self.raft.leader().filter(|id| *id == self.raft.id() || silence() <= self.timeouts(SILENT_TIMEOUTS))
    }

    /// Returns the problem that this leader sees and a member can't.
    pub(super) fn verdict_on(&self, id: NodeId) -> Option<ProblemKind> {
        let (follower, peer) = (self.stages.followers.get(&id)?, self.raft.peer(id)?);
        let commit = self.raft.commit_index();
        let is_silent = self.ticks.saturating_sub(follower.active_at) > self.timeouts(SILENT_TIMEOUTS);
        if is_silent || !self.peers.connected.contains(&id) {
            Some(ProblemKind::Isolated)
        } else if self.are_commits_late() {
            Some(ProblemKind::NoCommit)
        } else {
            (follower.stored.is_late && peer.match_index < commit).then_some(ProblemKind::Lagging)
        }
    }

    /// Returns the verdicts for this node's report.
    pub(super) fn verdicts(&self) -> Vec<(NodeId, ProblemKind)> {
        self.stages.followers.keys().filter_map(|id| Some((*id, self.verdict_on(*id)?))).collect()
    }

    /// Returns the verdict on this node in its leader's last report.
    fn reported_verdict(&self) -> Option<ProblemKind> {
        let leader = self.other_leader().filter(|leader| self.protocol_of(*leader) > 0)?;
        // A leader reports only to the nodes that have connected to it at least once.
        let Some(report) = self.report_of(leader) else { return Some(ProblemKind::Isolated) };
        report.verdicts.iter().find(|(id, _)| *id == self.raft.id()).map(|(_, kind)| *kind)
    }

    /// Returns the leader's verdict on this node, if it holds.
    pub(super) fn verdict(&self) -> Option<ProblemKind> {
        self.reported_verdict().filter(|kind| match kind {
            // After a start, the leader's connection may be the first one.
            ProblemKind::Isolated => {
                self.is_asleep() || self.stages.isolated > self.timeouts(SILENT_TIMEOUTS)
            }
            // A group only sleeps once everything is applied.
            _ => !self.is_asleep(),
        })
    }

    /// Returns whether this node leads, and its entries wait too long for their commit.
    fn are_commits_late(&self) -> bool {
        self.stages.committed.is_late && self.raft.commit_index() < self.raft.last_index()
    }

    /// Returns whether commits are late, or haven't begun in this term. Leaders that can't commit may replace
    /// each other before any of them is late, unless there is only one voter.
    pub(super) fn lacks_commits(&self) -> bool {
        let is_earlier = self.raft.term_at(self.raft.commit_index()) != Some(self.raft.term());
        self.are_commits_late() || (is_earlier && self.roster.conf_state.voters != [self.raft.id()])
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
