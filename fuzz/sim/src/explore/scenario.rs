//! The cluster's past, and what its operators do to it during the search.

use raft_core::{
    ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfChangeV2, ConfState, MemoryStorage, NodeId,
};

use super::bounds::Bounds;
use crate::members::{Members, Set};

/// Wiped disks and membership changes. By default there are none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scenario {
    /// The voters before the search begins: those of the new cluster, and those after each change since then.
    /// The other nodes are learners at first. If this is empty, all nodes are voters.
    pub past: Vec<Set>,
    /// The voters after each membership change that may happen during the search. A change of more than one
    /// voter passes through a joint configuration.
    pub future: Vec<Set>,
    /// How many disks may be wiped. The node then starts again at once, with a storage that names no members.
    ///
    /// Any disks are wiped, even all. With `recovery`, only those whose loss the cluster must survive.
    pub wipes: u8,
    /// The operator breaks the rules: vouches that a wiped disk holds everything that its node ever promised.
    /// The search must find the consequences.
    pub vouched: bool,
    /// The operator breaks another rule: the first node whose disk is wiped starts as a founder of a new
    /// cluster. No harm may come of that, as long as the others join.
    pub refounded: bool,
    /// Also checks in each state that the cluster recovers if no fault follows: with all nodes, and without
    /// any one that a majority with full standing can spare.
    pub recovery: bool,
    /// Nodes remove entries from their logs as soon as they have applied them, so others may need snapshots.
    pub compact: bool,
    /// Sets [`Config::disable_conf_change_validation`](raft_core::Config::disable_conf_change_validation).
    pub unvalidated: bool,
    /// Clears [`Config::step_down_on_removal`](raft_core::Config::step_down_on_removal).
    pub lead_on: bool,
    /// Sets of nodes that can't reach each other during the search.
    pub cut: Vec<Set>,
    /// The last acceptance that each follower sent before the search may arrive once more.
    pub late: bool,
    /// The leader hasn't applied the last of the `past` changes when the search begins, but all others have.
    pub behind: bool,
    /// How many of the messages that were sent before the search may arrive once more.
    pub echoes: u8,
    /// All nodes set [`commit_on_followers`](raft_core::NodeBuilder::commit_on_followers).
    pub commit_on_followers: bool,
}

/// Everything that determines a search.
#[derive(Debug)]
pub(super) struct Setup {
    pub(super) bounds: Bounds,
    pub(super) wipes: u8,
    pub(super) vouched: bool,
    pub(super) refounded: bool,
    pub(super) recovery: bool,
    pub(super) compact: bool,
    pub(super) unvalidated: bool,
    pub(super) lead_on: bool,
    cut: Vec<Set>,
    pub(super) late: bool,
    pub(super) behind: bool,
    pub(super) echoes: u8,
    pub(super) commit_on_followers: bool,
    /// The configurations that the cluster passes through, each with the change that the operator proposes
    /// in it.
    stages: Vec<(Members, Option<ConfChangeV2>)>,
    /// The number of membership changes before the search begins, those that leave a joint configuration
    /// included.
    pub(super) past: usize,
    /// Whether the voters of the past are given, even if they never changed.
    has_past: bool,
    has_future: bool,
}

impl Setup {
    /// Plans all membership changes.
    ///
    /// # Errors
    /// Returns an error if a membership change isn't possible.
    pub(super) fn new(bounds: &Bounds, scenario: &Scenario) -> Result<Setup, String> {
        let all: Vec<NodeId> = (1..=bounds.nodes).filter_map(NodeId::new).collect();
        let everyone: Set = all.iter().collect();
        if scenario.past.iter().chain(&scenario.future).any(|voters| voters.or(everyone) != everyone) {
            return Err(format!("a voter doesn't exist: the nodes are 1 to {}", bounds.nodes));
        }
        if bounds.new_cluster && scenario.past.len() > 1 {
            return Err("a new cluster has no past membership changes".to_owned());
        }
        let founders = match (scenario.past.first(), bounds.budget.changes) {
            // The others are learners, so that they can become voters without first catching up.
            (Some(founders), _) => {
                let learners = founders.iter().fold(everyone, Set::without);
                Members { voters: *founders, learners, ..Members::default() }
            }
            (None, 0) => Members { voters: everyone, ..Members::default() },
            (None, _) => {
                let voters = all.last().map_or(everyone, |last| everyone.without(*last));
                Members { voters, ..Members::default() }
            }
        };
        let mut setup = Setup {
            bounds: bounds.clone(),
            wipes: scenario.wipes,
            vouched: scenario.vouched,
            refounded: scenario.refounded,
            recovery: scenario.recovery,
            compact: scenario.compact,
            unvalidated: scenario.unvalidated,
            lead_on: scenario.lead_on,
            cut: scenario.cut.clone(),
            late: scenario.late,
            behind: scenario.behind,
            echoes: scenario.echoes,
            commit_on_followers: scenario.commit_on_followers,
            stages: vec![(founders, None)],
            past: 0,
            has_past: !scenario.past.is_empty(),
            has_future: !scenario.future.is_empty(),
        };
        for voters in scenario.past.iter().skip(1) {
            setup.plan(*voters, ConfChangeTransition::Auto)?;
        }
        setup.past = setup.stages.len() - 1;
        if scenario.behind && (setup.past == 0 || !bounds.apply_late) {
            return Err(
                "a leader can only be behind with a past change, and if changes are applied late".to_owned()
            );
        }
        for voters in &scenario.future {
            setup.plan(*voters, ConfChangeTransition::Auto)?;
        }
        if bounds.budget.changes > 0 {
            setup.plan(everyone, ConfChangeTransition::JointImplicit)?;
        }
        Ok(setup)
    }

    /// Appends a change of the voters.
    fn plan(&mut self, voters: Set, transition: ConfChangeTransition) -> Result<(), String> {
        let Some((before, change)) = self.stages.last_mut() else { return Ok(()) };
        let step = |kind| move |id| ConfChangeSingle { kind, node: Some(id) };
        let added = voters.iter().filter(|id| !before.voters.contains(*id));
        let removed = before.voters.iter().filter(|id| !voters.contains(*id));
        let changes =
            added.map(step(ConfChangeKind::AddVoter)).chain(removed.map(step(ConfChangeKind::Remove)));
        let made = ConfChangeV2 { transition, changes: changes.collect(), ..ConfChangeV2::default() };
        let next = before.after(&made).filter(|_| !made.changes.is_empty());
        let next = next.ok_or_else(|| format!("no change leads from {before} to voters {voters}"))?;
        *change = Some(made);
        self.stages.push((next, None));
        if next.is_joint() {
            let left = next.after(&ConfChangeV2::default());
            self.stages.extend(left.map(|members| (members, None)));
        }
        Ok(())
    }

    /// Returns the ids of all nodes.
    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.bounds.nodes).filter_map(NodeId::new)
    }

    /// Returns the configuration after this many changes.
    pub(super) fn members(&self, changes: usize) -> Option<&Members> {
        self.stages.get(changes).map(|(members, _)| members)
    }

    /// Returns whether the membership never changes.
    pub(super) fn is_fixed(&self) -> bool {
        self.stages.len() == 1
    }

    /// Returns the number of changes that the operator proposes during the search.
    pub(super) fn changes(&self) -> u8 {
        let future = self.stages.iter().skip(self.past).filter(|(_, change)| change.is_some());
        u8::try_from(future.count()).unwrap_or(u8::MAX)
    }

    /// Returns the change that the operator proposes after this many changes.
    pub(super) fn change_after(&self, changes: usize) -> Option<&ConfChangeV2> {
        self.stages.get(changes)?.1.as_ref()
    }

    /// Returns whether nodes are presumed to remember everything when they start with an empty log.
    /// A cluster whose disks are wiped forms like a real one instead.
    pub(super) fn vouches(&self) -> bool {
        !self.bounds.new_cluster && !self.forms_first()
    }

    /// Returns whether the cluster elects a leader and makes its past changes before the search begins.
    pub(super) fn forms_first(&self) -> bool {
        !self.bounds.new_cluster && (self.wipes > 0 || self.echoes > 0 || self.has_past)
    }

    /// Returns whether the nodes differ only in their ids at first, so that node 1 may as well act first. A
    /// node that isn't a member yet could act first too, but no other node would notice.
    pub(super) fn is_symmetric(&self) -> bool {
        !self.forms_first() && !self.has_past && self.cut.is_empty() && !self.has_future
    }

    /// Returns whether two nodes can't reach each other.
    pub(super) fn is_cut(&self, one: NodeId, other: NodeId) -> bool {
        self.cut.iter().any(|apart| apart.contains(one) && apart.contains(other))
    }

    /// Returns an empty disk of a voter of the new cluster.
    pub(super) fn disk(&self) -> MemoryStorage {
        let founders = self.stages.first().map(|(members, _)| *members).unwrap_or_default();
        let (voters, learners) = (founders.voters.iter().collect(), founders.learners.iter().collect());
        MemoryStorage::with_conf_state(ConfState { voters, learners, ..ConfState::default() })
    }
}
