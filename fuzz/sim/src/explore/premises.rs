//! The assumptions of the core's guarantees: which disks and nodes the recovery of a cluster needs.
//!
//! Nothing else limits how many disks are lost, when their nodes start again, or which messages arrive then.

use raft_core::{NodeId, RoleKind};

use super::history::History;
use super::node::View;
use super::scenario::Setup;
use crate::members::{Members, Set};

/// A state of the cluster, as its operator would see it with full knowledge.
pub(super) struct Operator<'a> {
    pub(super) setup: &'a Setup,
    pub(super) history: &'a History,
    pub(super) all: &'a [&'a View],
}

impl Operator<'_> {
    fn nodes_that(&self, property: impl Fn(&View) -> bool) -> Set {
        self.all.iter().filter(|view| property(view)).map(|view| &view.id).collect()
    }

    /// Returns the configurations in force: the last one that a quorum of its voters has applied, and those
    /// that a log holds after it. Without check-quorum, a leader or candidate keeps its own in force.
    fn in_force(&self) -> impl Iterator<Item = &Members> {
        let is_finished = |changes: &usize| {
            let done = self.nodes_that(|view| View::changes(&view.applied) >= *changes);
            self.setup.members(*changes).is_some_and(|members| members.is_quorum(done))
        };
        let last =
            self.all.iter().map(|view| View::changes(&view.log)).fold(self.history.changes(), usize::max);
        let first = (0..=last).rfind(is_finished).unwrap_or(0);
        let stays =
            self.all.iter().filter(|view| view.role != RoleKind::Follower && !self.setup.bounds.check_quorum);
        let first = stays.map(|view| View::changes(&view.applied)).fold(first, usize::min);
        (first..=last).filter_map(|changes| self.setup.members(changes))
    }

    /// Returns whether this node's disk may be lost. Safety sets no limit, unless a node starts as a founder
    /// again: half of the voters must remember then.
    ///
    /// Recovery needs a majority with full standing, or one of a pair that never changes and knows a commit
    /// index. A new cluster needs a majority that has kept its disks.
    pub(super) fn may_wipe(&self, lost: &View) -> bool {
        let others = |keeps: fn(&View) -> bool| self.nodes_that(keeps).without(lost.id);
        let informed = others(|view| view.remembers && view.commit > 0);
        self.in_force().all(|members| {
            let recovers = members.is_quorum(informed)
                || self.setup.is_fixed() && members.is_pair() && members.is_blocking(informed)
                || self.history.committed() == 0 && members.is_quorum(others(|view| !view.was_wiped));
            (recovers || !self.setup.recovery)
                && (!self.setup.refounded || members.is_blocking(others(|view| !view.has_forgotten())))
        })
    }

    /// Returns whether the operator may propose the next membership change. Recovery isn't promised if the
    /// new voters lack a majority that has kept its disks. The leader refuses such a change by itself, unless
    /// it counts an old acknowledgement of a lost disk, or `may_acknowledge` says that one can still arrive.
    pub(super) fn may_change(&self, leader: &View, may_acknowledge: impl Fn(NodeId) -> bool) -> bool {
        let counts_on = |lost| leader.matches.iter().any(|(id, known)| *id == lost && *known > 0);
        let misleads =
            |view: &&View| view.has_forgotten() && (counts_on(view.id) || may_acknowledge(view.id));
        let has_majority = || {
            let intact = self.nodes_that(|view| !view.has_forgotten());
            self.setup.members(View::changes(&leader.log) + 1).is_none_or(|next| next.is_quorum(intact))
        };
        !self.setup.recovery || !self.all.iter().any(misleads) || has_majority()
    }

    /// Returns whether the cluster must recover while this node is down: something is committed, and the
    /// others are a majority with full standing in each configuration. Founders must have full standing by
    /// then, unless they have restarted.
    pub(super) fn can_spare(&self, down: &View) -> bool {
        let is_founder = |view: &View| self.setup.members(0).is_some_and(|first| first.is_voter(view.id));
        let others = self.nodes_that(|view| view.remembers || (is_founder(view) && !view.has_restarted));
        self.history.committed() > 0
            && self.in_force().all(|members| members.is_quorum(others.without(down.id)))
    }
}
