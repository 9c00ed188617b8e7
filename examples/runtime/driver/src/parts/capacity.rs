//! Finds the size of the state for which a majority of the voters has room.
//!
//! A minority doesn't count, so a small learner or one full volume limits no other node. A voter that states
//! no capacity has no limit. A voter that is down keeps its last one, so that a restart changes nothing.

use std::collections::BTreeMap;

use raft_proto::{ConfState, NodeId};

use crate::protocol::report::Capacity;

/// The last capacity that each node has stated, including this one.
#[derive(Debug, Default)]
pub(crate) struct Capacities(BTreeMap<NodeId, Capacity>);

impl Capacities {
    pub(crate) fn get(&self, id: NodeId) -> Option<Capacity> {
        self.0.get(&id).copied()
    }

    pub(crate) fn set(&mut self, id: NodeId, capacity: Option<Capacity>) {
        match capacity {
            Some(capacity) => self.0.insert(id, capacity),
            None => self.0.remove(&id),
        };
    }

    /// Returns the capacity of a majority. While the voters change, it holds for the old and the new ones.
    pub(crate) fn of_majority(&self, members: &ConfState) -> Capacity {
        let reached = |voters: &[NodeId], size: fn(Capacity) -> u64| {
            let mut sizes: Vec<u64> = voters.iter().map(|id| self.get(*id).map_or(u64::MAX, size)).collect();
            sizes.sort_unstable();
            sizes.iter().rev().nth(voters.len() / 2).copied().unwrap_or(u64::MAX)
        };
        let in_both = |size| reached(&members.voters, size).min(reached(&members.voters_outgoing, size));
        Capacity { disk: in_both(|it| it.disk), overall: in_both(|it| it.overall) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::id;

    /// Returns the capacities of the nodes from 1 on, each given for its disk and its memory.
    fn stated(sizes: &[(u64, u64)]) -> Capacities {
        let of = |&(disk, memory): &(u64, u64)| Capacity::new(disk, memory);
        Capacities((1..).map(id).zip(sizes.iter().map(of)).collect())
    }

    fn voters(ids: &[u64]) -> ConfState {
        ConfState { voters: ids.iter().copied().map(id).collect(), ..ConfState::default() }
    }

    #[test]
    fn a_minority_and_the_learners_limit_no_other_node() {
        let all = stated(&[(10, 99), (50, 99), (60, 99), (1, 1), (1, 1)]);
        let with_learners = ConfState { learners: vec![id(4), id(5)], ..voters(&[1, 2, 3]) };
        assert_eq!(all.of_majority(&with_learners).overall, 50);
        assert_eq!(all.of_majority(&voters(&[1, 2])).overall, 10);
        assert_eq!(all.of_majority(&voters(&[1, 2, 3, 4])).overall, 10);
        let joint = ConfState { voters_outgoing: vec![id(3), id(4), id(5)], ..voters(&[1, 2, 3]) };
        assert_eq!(all.of_majority(&joint).overall, 1);
    }

    #[test]
    fn the_same_majority_needs_both_the_disks_and_the_memory() {
        let all = stated(&[(10, 99), (99, 20), (99, 99)]);
        assert_eq!(all.of_majority(&voters(&[1, 2, 3])), Capacity { disk: 99, overall: 20 });
    }

    #[test]
    fn a_voter_that_states_no_capacity_has_no_limit() {
        let mut all = stated(&[(10, 99), (20, 99)]);
        assert_eq!(all.of_majority(&voters(&[1, 2, 3])).overall, 20);
        // The node is rolled back to a release without capacities.
        all.set(id(2), None);
        assert_eq!(all.of_majority(&voters(&[1, 2, 3])), Capacity::default());
        assert_eq!(all.of_majority(&voters(&[])), Capacity::default());
    }
}
