//! The cluster's operator, who changes the members step by step.

use std::collections::VecDeque;

use raft_core::{ConfChangeProposal, MemoryStorage, RawNode};
use raft_proto::{ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfChangeV2, Index, NodeId, Term};

/// A membership change that the operator wants.
#[derive(Clone, Copy, Debug)]
pub(super) enum Task {
    AddLearner(NodeId),
    /// Adds a voter: first as a learner, until it has caught up.
    Add(NodeId),
    Remove(NodeId),
    /// Replaces the first voter by the second, in one joint change.
    Replace(NodeId, NodeId),
}

/// The changes to make, in order.
#[derive(Debug, Default)]
pub(super) struct Operator {
    tasks: VecDeque<Task>,
    /// The latest proposal.
    proposed: Option<(Term, Index)>,
}

/// The next step towards a change.
enum Step {
    Done,
    Wait,
    Propose(ConfChangeV2),
}

impl Operator {
    pub(super) fn add(&mut self, task: Task) {
        self.tasks.push_back(task);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Takes the next step on the leader. Returns the current task if it is done, or why it is refused.
    pub(super) fn work(&mut self, leader: &mut RawNode<MemoryStorage>) -> Option<Result<Task, String>> {
        let task = *self.tasks.front()?;
        let pending = self
            .proposed
            .is_some_and(|(term, index)| term == leader.term() && index > leader.applied_index());
        if pending || !leader.inspect().has_applied_in_term() || leader.membership().voters().is_joint() {
            return None;
        }
        if let Some(why) = task.why_refused(leader) {
            self.tasks.pop_front();
            return Some(Err(why));
        }
        match task.next(leader) {
            Step::Done => {
                (self.proposed, _) = (None, self.tasks.pop_front());
                return Some(Ok(task));
            }
            Step::Wait => {}
            Step::Propose(change) => {
                if let Ok(
                    ConfChangeProposal::Appended { term, index }
                    | ConfChangeProposal::Refused { term, index, .. },
                ) = leader.propose_conf_change(change)
                {
                    self.proposed = Some((term, index));
                }
            }
        }
        None
    }
}

impl Task {
    /// Returns the reason if the leader would never accept this change.
    pub(super) fn why_refused(self, leader: &RawNode<MemoryStorage>) -> Option<String> {
        let Task::Remove(id) = self else { return None };
        let is_last = leader.inspect().conf_state().voters == [id];
        is_last.then(|| format!("node {id} can't be removed, because it is the only voter"))
    }

    fn next(self, leader: &RawNode<MemoryStorage>) -> Step {
        let members = leader.membership();
        let caught_up = |id| leader.inspect().peer(id).is_some_and(|peer| peer.caught_up);
        match self {
            Task::AddLearner(id) if members.contains(id) => Step::Done,
            Task::Add(id) if members.is_voter(id) => Step::Done,
            Task::Remove(id) if !members.contains(id) => Step::Done,
            Task::Replace(old, new) if members.is_voter(new) && !members.contains(old) => Step::Done,
            Task::Remove(id) => Step::Propose(ConfChangeV2::remove(id)),
            Task::AddLearner(id) | Task::Add(id) | Task::Replace(_, id) if !members.contains(id) => {
                Step::Propose(ConfChangeV2::add_learner(id))
            }
            Task::Add(id) | Task::Replace(_, id) if !caught_up(id) => Step::Wait,
            Task::AddLearner(id) | Task::Add(id) => Step::Propose(ConfChangeV2::add_voter(id)),
            Task::Replace(old, new) => {
                let step = |kind, id| ConfChangeSingle { kind, node: Some(id) };
                Step::Propose(ConfChangeV2 {
                    transition: ConfChangeTransition::Auto,
                    changes: vec![step(ConfChangeKind::AddVoter, new), step(ConfChangeKind::Remove, old)],
                    ..ConfChangeV2::default()
                })
            }
        }
    }
}
