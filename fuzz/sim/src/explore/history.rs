//! The part of a run's past that the checks need, and the checks themselves. See [`Invariant`].

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{NodeId, RoleKind, Term};

use super::bounds::Budget;
use super::cell::Cell;
use super::node::View;
use super::reaction::{Action, Event, Input};
use super::scenario::Setup;
use crate::invariant::Invariant;
use crate::members::{Members, Set};
use crate::violation::{Check, broken};

/// The part of the past that the checks need. Two states of the cluster are equal only if their histories
/// are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct History {
    /// The events that may still happen.
    pub(super) budget: Budget,
    /// How many disks may still be wiped.
    pub(super) wipes: u8,
    /// How many messages from before the search may still arrive again.
    pub(super) echoes: u8,
    /// The leader of each term (`ElectionSafety`).
    leaders: BTreeMap<Term, NodeId>,
    /// The vote of each node in each term (`VoteOnce`).
    votes: BTreeMap<(Term, NodeId), NodeId>,
    /// The votes that were on wiped disks: the term, the voter and the candidate, which may still count them.
    forgotten: BTreeSet<(Term, NodeId, NodeId)>,
    /// The last entries of wiped disks, on which a precommit may still count: node, term and index.
    lost: BTreeSet<(NodeId, Term, usize)>,
    /// The committed entries, each with the term in which it was committed (`LeaderCompleteness`).
    committed: Vec<(Cell, Term)>,
}

impl History {
    /// Returns the history of a new cluster.
    pub(super) fn new(setup: &Setup) -> History {
        let budget = Budget { changes: setup.changes(), ..setup.bounds.budget };
        History { budget, wipes: setup.wipes, echoes: setup.echoes, ..History::default() }
    }

    /// Returns this history with the budget of a new one.
    pub(super) fn renewed(&self, setup: &Setup) -> History {
        let History { budget, wipes, echoes, .. } = History::new(setup);
        History { budget, wipes, echoes, ..self.clone() }
    }

    /// Returns the history with what a step costs taken from the budget, or `None` if the step costs nothing.
    pub(super) fn after(&self, action: Action) -> Option<History> {
        let take: fn(&mut History) -> &mut u8 = match action {
            Action::Begin | Action::At(_, Input::Deliver(_) | Input::Persist | Input::Apply) => return None,
            Action::Drop(_) => |history| &mut history.budget.drops,
            Action::DeliverAgain(..) => |history| &mut history.budget.duplicates,
            Action::Echo(..) => |history| &mut history.echoes,
            Action::At(_, Input::Timeout) => |history| &mut history.budget.timeouts,
            Action::At(_, Input::Tick) => |history| &mut history.budget.ticks,
            Action::At(_, Input::Heartbeat) => |history| &mut history.budget.heartbeats,
            Action::At(_, Input::Propose) => |history| &mut history.budget.proposals,
            Action::At(_, Input::Change) => |history| &mut history.budget.changes,
            Action::At(_, Input::Read { .. }) => |history| &mut history.budget.reads,
            Action::At(_, Input::Crash { .. }) => |history| &mut history.budget.crashes,
            Action::At(_, Input::Wipe { .. }) => |history| &mut history.wipes,
        };
        let mut history = self.clone();
        let left = take(&mut history);
        if *left < u8::MAX {
            *left = left.saturating_sub(1);
        }
        Some(history)
    }

    /// Returns the number of committed entries.
    pub(super) fn committed(&self) -> usize {
        self.committed.len()
    }

    /// Returns the number of committed membership changes.
    pub(super) fn changes(&self) -> usize {
        self.committed.iter().filter(|(cell, _)| cell.is_change).count()
    }

    fn has_voted(&self, voter: NodeId, term: Term, candidate: NodeId) -> bool {
        self.votes.get(&(term, voter)) == Some(&candidate)
            || self.forgotten.contains(&(term, voter, candidate))
    }

    /// Records an event on a node and checks it. `view` is that node after the event, and `all` are all
    /// nodes.
    ///
    /// # Errors
    /// Returns the violated invariant.
    pub(super) fn record(&mut self, event: &Event, view: &View, all: &[&View]) -> Check {
        let id = view.id;
        match event {
            Event::Vote { term, candidate } => {
                let known = *self.votes.entry((*term, id)).or_insert(*candidate);
                if known != *candidate {
                    return broken(
                        Invariant::VoteOnce,
                        format!("node {id} votes for {known} and {candidate} in term {term}"),
                    );
                }
            }
            Event::Leads { term, members } => {
                if let Some(known) = self.leaders.insert(*term, id) {
                    let what = if known == id {
                        format!("node {id} leads term {term} twice")
                    } else {
                        format!("nodes {known} and {id} lead term {term}")
                    };
                    return broken(Invariant::ElectionSafety, what);
                }
                let own = (view.durable_state.term, view.durable_state.vote) == (*term, Some(id));
                let voted =
                    |voter: &View| if voter.id == id { own } else { self.has_voted(voter.id, *term, id) };
                if !members.is_quorum(set_of(all, voted)) {
                    return broken(
                        Invariant::ElectionQuorum,
                        format!("node {id} leads term {term} without a quorum of votes"),
                    );
                }
            }
            Event::Commits { index, term, role, members } => {
                let index = usize::try_from(*index).unwrap_or(usize::MAX);
                if index <= self.committed.len() {
                    return Ok(());
                }
                // The only voter commits a change to a pair before it can lead.
                let is_alone = *role != RoleKind::Leader
                    && members.is_quorum(Set::EMPTY.with(id))
                    && view.log.get(index - 1).is_some_and(|cell| cell.is_change);
                if *role != RoleKind::Leader && !is_alone {
                    return broken(Invariant::LeadersCommit, format!("node {id} commits {index} as {role}"));
                }
                let Some(last) = view.log.get(index - 1).filter(|cell| cell.term == *term || is_alone) else {
                    return broken(
                        Invariant::QuorumDurability,
                        format!(
                            "node {id} commits {index} by counting acknowledgements, but the entry is of another term"
                        ),
                    );
                };
                // A node may have lost an entry that it had acknowledged. It can't help to elect a leader
                // that lacks the entry. If the entry removed that node, its match index is gone.
                let acknowledged =
                    |peer| view.matches.iter().all(|(id, known)| *id != peer || *known >= index);
                let holds = |peer: &View| {
                    peer.durable.get(index - 1) == Some(last)
                        || (peer.has_forgotten() && acknowledged(peer.id))
                };
                if !members.is_quorum(set_of(all, holds)) {
                    return broken(
                        Invariant::QuorumDurability,
                        format!("node {id} commits {index}, which isn't durable on a quorum"),
                    );
                }
                let news = &view.log[self.committed.len()..index];
                self.committed.extend(news.iter().map(|cell| (*cell, *term)));
            }
            Event::Completes { index, term, members } => {
                self.complete(view, all, (*term, *index), members)?
            }
            Event::Forgets { last } => {
                self.lost.extend(last.map(|(term, index)| (id, term, index)));
                let lost = self.votes.iter().filter(|((_, voter), _)| *voter == id);
                self.forgotten.extend(lost.map(|((term, voter), candidate)| (*term, *voter, *candidate)));
                self.votes.retain(|(_, voter), _| *voter != id);
            }
        }
        Ok(())
    }

    /// Records and checks the commit of a follower, if it is the first to commit that entry.
    fn complete(
        &mut self,
        view: &View,
        all: &[&View],
        (term, index): (Term, usize),
        members: &Members,
    ) -> Check {
        let Some(news @ [.., last]) = view.log.get(self.committed.len()..index) else { return Ok(()) };
        let stores = |peer: &View| peer.durable.get(index - 1) == Some(last);
        let has_lost = |peer: &View| {
            let mut logs = self.lost.range((peer.id, term, index)..=(peer.id, term, usize::MAX));
            peer.has_forgotten() && logs.next().is_some()
        };
        if !stores(view) || !members.is_quorum(set_of(all, |peer| stores(peer) || has_lost(peer))) {
            return broken(
                Invariant::QuorumDurability,
                format!("follower {} commits {index}, which isn't durable on a quorum with it", view.id),
            );
        }
        self.committed.extend(news.iter().map(|cell| (*cell, term)));
        Ok(())
    }

    /// Checks the invariants that concern a single state.
    ///
    /// # Errors
    /// Returns the violated invariant.
    pub(super) fn check(&self, all: &[&View], setup: &Setup) -> Check {
        for view in all {
            self.check_node(view)?;
            check_configuration(view, setup)?;
        }
        for (at, one) in all.iter().enumerate() {
            for other in &all[at + 1..] {
                let agree = logs_match(&one.log, &other.log)
                    && logs_match(&one.log, &other.durable)
                    && logs_match(&one.durable, &other.log)
                    && logs_match(&one.durable, &other.durable);
                if !agree {
                    return broken(
                        Invariant::LogMatching,
                        format!("the logs of nodes {} and {} don't match", one.id, other.id),
                    );
                }
            }
        }
        if let Some(members) = setup.members(0).filter(|_| setup.is_fixed()) {
            self.check_durable(all, members)?;
        }
        self.check_matches(all)
    }

    fn check_node(&self, view: &View) -> Check {
        let id = view.id;
        let committed = self.committed.iter().map(|(cell, _)| cell);
        if view.commit > self.committed.len() {
            return broken(
                Invariant::LeadersCommit,
                format!("node {id} has commit index {}, which no leader reached", view.commit),
            );
        }
        if view.log.len() < view.commit
            || view.log.iter().zip(committed.clone()).take(view.commit).any(differ)
        {
            return broken(
                Invariant::StateMachineSafety,
                format!("the log of node {id} differs from the committed entries"),
            );
        }
        if view.applied.len() > self.committed.len() || view.applied.iter().zip(committed).any(differ) {
            return broken(
                Invariant::StateMachineSafety,
                format!("node {id} has applied entries that differ from the committed ones"),
            );
        }
        if view.role == RoleKind::Leader {
            let lacks = |(at, (cell, term)): (usize, &(Cell, Term))| {
                *term < view.term && view.log.get(at) != Some(cell)
            };
            if let Some(at) = self.committed.iter().enumerate().position(lacks) {
                return broken(
                    Invariant::LeaderCompleteness,
                    format!("node {id} leads term {} without entry {}", view.term, at + 1),
                );
            }
        }
        Ok(())
    }

    /// Checks that committed entries stay durable on a quorum, in a cluster whose configuration never changes
    /// (`QuorumDurability`).
    fn check_durable(&self, all: &[&View], members: &Members) -> Check {
        let holds = |view: &View| {
            let committed = self.committed.iter().map(|(cell, _)| cell);
            view.has_forgotten()
                || (view.durable.len() >= self.committed.len()
                    && !view.durable.iter().zip(committed).any(differ))
        };
        if !self.committed.is_empty() && !members.is_quorum(set_of(all, holds)) {
            return broken(
                Invariant::QuorumDurability,
                "the committed entries are no longer durable on a quorum",
            );
        }
        Ok(())
    }

    /// Checks that the newest leader's match indexes don't exceed what its peers hold (`MatchAccuracy`).
    ///
    /// Its own match index may cover entries of earlier terms that aren't durable yet. A wiped peer has lost
    /// what it acknowledged.
    fn check_matches(&self, all: &[&View]) -> Check {
        let newest = self.leaders.keys().next_back();
        let leads = |view: &&&View| view.role == RoleKind::Leader && Some(&view.term) == newest;
        let Some(leader) = all.iter().find(leads) else { return Ok(()) };
        for (peer, index) in leader.matches.iter().filter(|(_, index)| *index > 0) {
            let cell = leader.log.get(index - 1);
            let own_old = *peer == leader.id && cell.is_some_and(|cell| cell.term < leader.term);
            let view = all.iter().find(|view| view.id == *peer);
            let durable = view.and_then(|view| view.durable.get(index - 1));
            let is_lost = view.is_some_and(|view| view.has_forgotten());
            if !own_old && !is_lost && (cell.is_none() || durable != cell) {
                return broken(
                    Invariant::MatchAccuracy,
                    format!("leader {} believes that node {peer} has entry {index}", leader.id),
                );
            }
        }
        Ok(())
    }
}

fn differ((one, other): (&Cell, &Cell)) -> bool {
    one != other
}

/// Returns whether two logs are equal up to the last entry in which their terms agree (`LogMatching`).
fn logs_match(one: &[Cell], other: &[Cell]) -> bool {
    let same = one.iter().zip(other).rposition(|(one, other)| one.term == other.term);
    same.is_none_or(|last| one[..=last] == other[..=last])
}

/// Checks that at most one membership change is pending on a leader (`SingleChange`), and that each node uses
/// the configuration that follows from the changes it has applied (`ConfigurationAgreement`).
fn check_configuration(view: &View, setup: &Setup) -> Check {
    let waiting = View::changes(view.log.get(view.applied.len()..).unwrap_or_default());
    if view.role == RoleKind::Leader && waiting > 1 && !setup.unvalidated {
        return broken(
            Invariant::SingleChange,
            format!("{waiting} membership changes are pending on leader {}", view.id),
        );
    }
    let applied = View::changes(&view.applied);
    let is_joining = view.applied.is_empty() && view.members == Members::default();
    if !is_joining && setup.members(applied) != Some(&view.members) {
        return broken(
            Invariant::ConfigurationAgreement,
            format!("after {applied} changes, node {} uses {}", view.id, view.members),
        );
    }
    Ok(())
}

/// Returns the nodes for which a condition holds.
fn set_of(all: &[&View], holds: impl Fn(&View) -> bool) -> Set {
    all.iter().filter(|view| holds(view)).map(|view| &view.id).collect()
}
