//! The facts about a group on this node that decide whether a request waits.

use std::time::Duration;

use raft_proto::{Index, NodeId};

/// The time that another attempt needs. With less, a timeout would turn a refusal into an unknown outcome.
const MIN_ATTEMPT: Duration = Duration::from_millis(20);

/// The state of a group, as a write or a read sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
    /// Whether this node is the leader.
    pub leads: bool,
    /// Whether the members are known, and this node isn't one of them.
    pub is_removed: bool,
    /// Whether this node has the group's data.
    pub data: DataState,
}

/// The next step of a request that has no attempt in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Make an attempt.
    Attempt,
    /// Ask again when the [`Condition`] has changed, or at the deadline.
    Wait,
    /// Report the error.
    End,
}

impl Step {
    /// Returns the step of a request that may go on, and has this time `left`.
    pub(super) fn until_deadline(must_wait: bool, left: Duration) -> Step {
        match must_wait {
            true if !left.is_zero() => Step::Wait,
            false if left > MIN_ATTEMPT => Step::Attempt,
            _ => Step::End,
        }
    }
}

/// Follows a node from its start until it has the data of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataState {
    /// The commit index when the node first had full standing since its start.
    complete_at: Option<Index>,
    /// Never becomes true again, however far the node falls behind.
    is_empty: bool,
}

/// The part of a driver's state that [`DataState`] follows.
#[derive(Clone, Copy)]
pub(crate) struct Holdings {
    pub(crate) has_full_standing: bool,
    /// An empty node whose operator vouches for it has full standing, but no voters.
    pub(crate) knows_voters: bool,
    pub(crate) commit: Index,
    pub(crate) applied: Index,
}

impl DataState {
    pub(crate) fn new(at_start: Holdings) -> DataState {
        DataState { complete_at: None, is_empty: !(at_start.has_full_standing && at_start.knows_voters) }
    }

    pub(crate) fn observe(&mut self, now: Holdings) {
        if self.complete_at.is_none() && now.has_full_standing {
            self.complete_at = Some(now.commit);
        }
        if now.knows_voters && self.has_data(now.applied) {
            self.is_empty = false;
        }
    }

    /// Returns whether no later observation changes anything.
    pub(crate) fn is_settled(self) -> bool {
        self.has_caught_up() && !self.is_empty
    }

    /// Returns whether the node has had full standing since its start.
    pub(crate) fn has_caught_up(self) -> bool {
        self.complete_at.is_some()
    }

    /// Returns whether a state machine that has applied this index has the group's data, however old. It
    /// lacks the data while the node is empty, catches up, or replays its log.
    pub(crate) fn has_data(self, applied: Index) -> bool {
        self.complete_at.is_some_and(|index| applied >= index)
    }

    /// Returns whether the node has started without the data, and still lacks them. A node that replays its
    /// own log isn't empty.
    #[inline]
    pub(crate) fn is_empty(self) -> bool {
        self.is_empty
    }
}

#[cfg(test)]
impl Condition {
    /// Returns the condition of a member with the data that follows node 1.
    pub(super) fn following() -> Condition {
        let data = DataState { complete_at: Some(Index::ZERO), is_empty: false };
        Condition { leader: NodeId::new(1), leads: false, is_removed: false, data }
    }

    pub(super) fn leaderless(self) -> Condition {
        Condition { leader: None, ..self }
    }

    pub(super) fn removed(self) -> Condition {
        Condition { is_removed: true, ..self }
    }

    pub(super) fn empty(self) -> Condition {
        Condition { data: DataState { complete_at: None, is_empty: true }, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(commit: u64, applied: u64) -> Holdings {
        let (commit, applied) = (Index::new(commit), Index::new(applied));
        Holdings { has_full_standing: true, knows_voters: true, commit, applied }
    }

    /// Returns whether the node is empty, and whether it has the data, after each of its states.
    fn follow<const N: usize>(states: [Holdings; N]) -> [(bool, bool); N] {
        let mut data = DataState::new(states[0]);
        states.map(|now| {
            data.observe(now);
            (data.is_empty(), data.has_data(now.applied))
        })
    }

    #[test]
    fn a_node_is_empty_until_it_has_applied_what_it_has_caught_up_with() {
        let catching_up = |it| Holdings { has_full_standing: false, ..it };
        let states = [catching_up(member(0, 0)), catching_up(member(5, 5)), member(9, 5), member(20, 9)];
        assert_eq!(follow(states), [(true, false), (true, false), (true, false), (false, true)]);
    }

    #[test]
    fn a_node_that_replays_its_log_is_not_empty() {
        assert_eq!(follow([member(9, 0), member(20, 9)]), [(false, false), (false, true)]);
    }

    #[test]
    fn vouching_gives_an_empty_node_no_data() {
        let vouched = Holdings { knows_voters: false, ..member(0, 0) };
        assert_eq!(follow([vouched, member(9, 9)]).map(|(is_empty, _)| is_empty), [true, false]);
    }
}
