//! Sets of nodes, and the rules of quorums and membership changes in their simplest form, as a reference for
//! the core's.

use raft_core::{
    ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfChangeV2, ConfState, Configuration, NodeId,
};

/// A set of nodes with ids from 1 to 16.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Set(u16);

fn bit(id: NodeId) -> u16 {
    1_u16.checked_shl(u32::try_from(id.get() - 1).unwrap_or(u32::MAX)).unwrap_or(0)
}

impl Set {
    /// The empty set.
    pub const EMPTY: Set = Set(0);

    /// Returns whether the set contains a node.
    pub fn contains(self, id: NodeId) -> bool {
        self.0 & bit(id) != 0
    }

    /// Returns the set with this node added.
    #[must_use]
    pub fn with(self, id: NodeId) -> Set {
        Set(self.0 | bit(id))
    }

    /// Returns the set without this node.
    #[must_use]
    pub fn without(self, id: NodeId) -> Set {
        Set(self.0 & !bit(id))
    }

    /// Returns the union of two sets.
    #[must_use]
    pub fn or(self, other: Set) -> Set {
        Set(self.0 | other.0)
    }

    /// Returns the number of nodes.
    pub fn len(self) -> u32 {
        self.0.count_ones()
    }

    /// Returns whether the set is empty.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the nodes in ascending order.
    pub fn iter(self) -> impl Iterator<Item = NodeId> {
        (1..=16).filter_map(NodeId::new).filter(move |id| self.contains(*id))
    }

    /// Returns whether `some` contains more than half of the nodes.
    fn has_majority(self, some: Set) -> bool {
        (self.0 & some.0).count_ones() * 2 > self.len()
    }
}

impl<'a> FromIterator<&'a NodeId> for Set {
    fn from_iter<I: IntoIterator<Item = &'a NodeId>>(ids: I) -> Set {
        ids.into_iter().fold(Set::EMPTY, |set, id| set.with(*id))
    }
}

/// A cluster configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The voters. In a joint configuration, those of the incoming half.
    pub voters: Set,
    /// The voters of the outgoing half; empty unless the configuration is joint.
    pub outgoing: Set,
    /// The learners.
    pub learners: Set,
    /// Voters of the outgoing half that become learners when the joint configuration is left.
    pub learners_next: Set,
    /// Whether the leader leaves the joint configuration automatically.
    pub auto_leave: bool,
}

impl Members {
    /// Converts the configuration that the core uses.
    pub fn of(configuration: &Configuration) -> Members {
        let voters = configuration.voters();
        Members {
            voters: voters.incoming.voters().iter().collect(),
            outgoing: voters.outgoing.voters().iter().collect(),
            learners: configuration.learners().iter().collect(),
            learners_next: configuration.learners_next().iter().collect(),
            auto_leave: configuration.leaves_by_itself(),
        }
    }

    /// Converts a stored configuration.
    pub fn of_state(state: &ConfState) -> Members {
        Members {
            voters: state.voters.iter().collect(),
            outgoing: state.voters_outgoing.iter().collect(),
            learners: state.learners.iter().collect(),
            learners_next: state.learners_next.iter().collect(),
            auto_leave: state.auto_leave,
        }
    }

    /// Returns the configuration as it is stored.
    pub(crate) fn state(&self) -> ConfState {
        ConfState {
            voters: self.voters.iter().collect(),
            voters_outgoing: self.outgoing.iter().collect(),
            learners: self.learners.iter().collect(),
            learners_next: self.learners_next.iter().collect(),
            auto_leave: self.auto_leave,
        }
    }

    /// Returns whether the configuration is joint.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Returns whether there are exactly two voters, and the configuration isn't joint.
    pub fn is_pair(&self) -> bool {
        self.voters.len() == 2 && !self.is_joint()
    }

    /// Returns whether a node is a voter in either half.
    pub fn is_voter(&self, id: NodeId) -> bool {
        self.voters.or(self.outgoing).contains(id)
    }

    /// Returns whether a node is a voter or a learner.
    pub fn contains(&self, id: NodeId) -> bool {
        self.all().contains(id)
    }

    /// Returns all voters and learners.
    pub fn all(&self) -> Set {
        self.voters.or(self.outgoing).or(self.learners)
    }

    /// Returns whether these nodes are a quorum: a majority of each half.
    pub fn is_quorum(&self, some: Set) -> bool {
        (self.voters.is_empty() || self.voters.has_majority(some))
            && (self.outgoing.is_empty() || self.outgoing.has_majority(some))
    }

    /// Returns whether these nodes meet every quorum of each half: they are at least half of its voters.
    pub fn is_blocking(&self, some: Set) -> bool {
        [self.voters, self.outgoing].iter().all(|half| (half.0 & some.0).count_ones() * 2 >= half.len())
    }

    /// Returns the voter that a simple change from `before` to this configuration has added.
    pub fn added_since(&self, before: &Members) -> Option<NodeId> {
        self.voters.iter().find(|id| !self.is_joint() && !before.is_voter(*id))
    }

    /// Returns whether the two configurations have quorums that don't overlap.
    pub fn is_apart_from(&self, other: &Members) -> bool {
        let all = self.all().or(other.all()).0;
        (0..=all)
            .filter(|some| some & !all == 0)
            .any(|some| self.is_quorum(Set(some)) && other.is_quorum(Set(all & !some)))
    }

    /// Returns the configuration after a change, or `None` if the change is impossible.
    pub fn after(&self, change: &ConfChangeV2) -> Option<Members> {
        let mut next = *self;
        match (change.transition, change.changes.as_slice()) {
            (ConfChangeTransition::Auto, []) => {
                next.learners = next.learners.or(next.learners_next);
                (next.outgoing, next.learners_next, next.auto_leave) = (Set::EMPTY, Set::EMPTY, false);
                return self.is_joint().then_some(next);
            }
            (ConfChangeTransition::Auto, [single]) => next.take_step(*single),
            (transition, steps) => {
                next.outgoing = next.voters;
                next.auto_leave = transition != ConfChangeTransition::JointExplicit;
                steps.iter().for_each(|single| next.take_step(*single));
                if next.outgoing.is_empty() {
                    return None;
                }
            }
        }
        (!self.is_joint() && !next.voters.is_empty()).then_some(next)
    }

    /// Returns the nodes that a change removes and adds again.
    pub fn renewed_by(&self, change: &ConfChangeV2) -> Set {
        let mut next = Members { outgoing: self.voters, ..*self };
        let (mut out, mut renewed) = (Set::EMPTY, Set::EMPTY);
        for single in &change.changes {
            let Some(id) = single.node else { continue };
            let was_in = next.contains(id);
            next.take_step(*single);
            match (was_in, next.contains(id)) {
                (true, false) => out = out.with(id),
                (false, true) if out.contains(id) => renewed = renewed.with(id),
                _ => {}
            }
        }
        renewed
    }

    fn take_step(&mut self, ConfChangeSingle { kind, node }: ConfChangeSingle) {
        let Some(id) = node.filter(|_| kind != ConfChangeKind::Update) else { return };
        self.voters = self.voters.without(id);
        let leaving = self.outgoing.contains(id);
        match kind {
            ConfChangeKind::AddLearner if leaving => self.learners_next = self.learners_next.with(id),
            ConfChangeKind::AddLearner => self.learners = self.learners.with(id),
            ConfChangeKind::AddVoter | ConfChangeKind::Remove | ConfChangeKind::Update => {
                (self.learners, self.learners_next) =
                    (self.learners.without(id), self.learners_next.without(id));
                if kind == ConfChangeKind::AddVoter {
                    self.voters = self.voters.with(id);
                }
            }
        }
    }
}

/// Reads a set such as `123`: the digits are the ids.
impl std::str::FromStr for Set {
    type Err = String;

    fn from_str(digits: &str) -> Result<Set, String> {
        let ids: Option<Vec<NodeId>> =
            digits.chars().map(|digit| NodeId::new(digit.to_digit(10)?.into())).collect();
        let ids = ids.filter(|ids| !ids.is_empty());
        ids.map(|ids| ids.iter().collect())
            .ok_or_else(|| format!("'{digits}' isn't a set of nodes such as 123"))
    }
}

impl std::fmt::Display for Set {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.iter().map(|id| id.to_string()).collect::<Vec<_>>().join(" "))
    }
}

impl std::fmt::Display for Members {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "voters {}", self.voters)?;
        if self.is_joint() {
            write!(f, ", outgoing {}", self.outgoing)?;
        }
        if !self.learners.is_empty() {
            write!(f, ", learners {}", self.learners)?;
        }
        if !self.learners_next.is_empty() {
            write!(f, ", learners next {}", self.learners_next)?;
        }
        f.write_str(if self.auto_leave { ", auto-leave" } else { "" })
    }
}
