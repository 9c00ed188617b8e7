//! The premises of the core's guarantees: how many disks may be lost, and which nodes progress needs.
//!
//! Nothing else limits when a disk is lost, when its node starts again, or which messages arrive afterwards.

use raft_core::NodeId;

use super::cell::position;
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

    /// Returns the configurations that may be in force: the last committed one, those that a log holds after
    /// it, and those that a node has yet to leave by a change in its log.
    fn in_force(&self) -> impl Iterator<Item = &Members> {
        let (mut first, mut last) = (self.history.changes(), self.history.changes());
        for view in self.all.iter().filter(|view| view.members != Members::default()) {
            // After a crash, the node applies only what its disk calls committed.
            let kept = position(view.durable_state.commit.get()).min(view.applied.len());
            let applied = if self.history.budget.crashes > 0 { &view.applied[..kept] } else { &view.applied };
            let (used, known) = (View::changes(applied), View::changes(&view.log));
            if used < known {
                (first, last) = (first.min(used), last.max(known));
            }
        }
        (first..=last).filter_map(|changes| self.setup.members(changes))
    }

    /// Returns whether the cluster can afford to lose this node's disk.
    ///
    /// Safety needs a majority of the voters that has kept its disks or has caught up since. Half is enough
    /// if the voters never change, and is tried for the other configurations in force. Recovery needs a
    /// majority with full standing in all of them, and a commit, without which no node can join.
    pub(super) fn may_wipe(&self, lost: &View) -> bool {
        let Setup { recovery, .. } = *self.setup;
        let keeps =
            |view: &View| if recovery { view.remembers && view.commit > 0 } else { !view.has_forgotten() };
        let others = self.nodes_that(keeps).without(lost.id);
        if self.setup.is_fixed() {
            self.in_force().all(|members| members.is_blocking(others))
        } else if recovery {
            self.in_force().all(|members| members.is_quorum(others))
        } else {
            View::newest_members(self.all.iter().copied()).is_quorum(others)
                && self.in_force().all(|members| members.is_blocking(others))
        }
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
