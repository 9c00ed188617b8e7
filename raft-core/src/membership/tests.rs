//! Compares the validation of stored configurations with plain set logic.

#![allow(clippy::arithmetic_side_effects)]

mod axioms;
mod changer;

use std::collections::BTreeSet;
use std::string::ToString;
use std::vec::Vec;

use proptest::prelude::*;
use raft_proto::{ConfState, NodeId};

use super::{ConfStateError, Configuration};

fn id(n: u64) -> NodeId {
    NodeId::new(n).unwrap()
}

fn ids(numbers: &[u64]) -> Vec<NodeId> {
    numbers.iter().map(|n| id(*n)).collect()
}

fn conf_state(
    voters: &[u64],
    learners: &[u64],
    outgoing: &[u64],
    learners_next: &[u64],
    auto_leave: bool,
) -> ConfState {
    ConfState {
        voters: ids(voters),
        learners: ids(learners),
        voters_outgoing: ids(outgoing),
        learners_next: ids(learners_next),
        auto_leave,
    }
}

/// Returns all rules that this configuration breaks, with every node that breaks them.
fn broken_rules(state: &ConfState) -> Vec<ConfStateError> {
    let set = |list: &[NodeId]| list.iter().copied().collect::<BTreeSet<NodeId>>();
    let (voters, learners) = (set(&state.voters), set(&state.learners));
    let (outgoing, next) = (set(&state.voters_outgoing), set(&state.learners_next));
    let mut broken = Vec::new();
    for list in [&state.voters, &state.learners, &state.voters_outgoing, &state.learners_next] {
        for id in list.iter().filter(|id| list.iter().filter(|other| other == id).count() > 1) {
            broken.push(ConfStateError::Repeated(*id));
        }
    }
    if voters.is_empty() && (!outgoing.is_empty() || !learners.is_empty()) {
        broken.push(ConfStateError::NoVoters);
    }
    broken.extend(
        learners
            .iter()
            .filter(|id| voters.contains(*id) || outgoing.contains(*id))
            .chain(next.intersection(&voters))
            .map(|id| ConfStateError::LearnerVotes(*id)),
    );
    broken.extend(next.difference(&outgoing).map(|id| ConfStateError::LearnerNextIsNotLeaving(*id)));
    if state.auto_leave && outgoing.is_empty() {
        broken.push(ConfStateError::NothingToLeave);
    }
    broken
}

/// Checks that a valid configuration has the members of its lists, and that an invalid one is rejected for a
/// rule that it breaks.
fn check(state: &ConfState) {
    let broken = broken_rules(state);
    let configuration = match Configuration::from_conf_state(state) {
        Ok(configuration) => configuration,
        Err(error) => {
            assert!(broken.contains(&error), "{state:?} rejected with {error:?}, but breaks {broken:?}");
            assert!(!error.to_string().is_empty());
            return;
        }
    };
    assert_eq!(broken, [], "{state:?} accepted");
    let mut sorted = state.clone();
    for list in
        [&mut sorted.voters, &mut sorted.learners, &mut sorted.voters_outgoing, &mut sorted.learners_next]
    {
        list.sort();
    }
    assert_eq!(configuration.to_conf_state(), sorted);
    assert_eq!(Configuration::from_conf_state(&sorted), Ok(configuration.clone()));
    assert_eq!(configuration.learners(), sorted.learners);
    let mut members = BTreeSet::new();
    for n in 1..=5 {
        let votes = state.voters.contains(&id(n)) || state.voters_outgoing.contains(&id(n));
        let learns = state.learners.contains(&id(n));
        assert_eq!(configuration.is_voter(id(n)), votes, "{n} in {state:?}");
        assert_eq!(configuration.voters().contains(id(n)), votes, "{n} in {state:?}");
        assert_eq!(configuration.is_learner(id(n)), learns, "{n} in {state:?}");
        assert_eq!(configuration.contains(id(n)), votes || learns, "{n} in {state:?}");
        if votes || learns {
            members.insert(id(n));
        }
    }
    assert!(configuration.members().into_iter().eq(members), "{state:?}");
    assert_eq!(configuration.voters().is_joint(), !state.voters_outgoing.is_empty());
}

#[test]
fn only_valid_configurations_of_three_nodes_are_accepted() {
    let mut accepted = 0;
    for bits in 0..1_u64 << 13 {
        let list =
            |list: u64| (1..=3).filter(|n| bits >> (4 * (n - 1) + list) & 1 == 1).collect::<Vec<u64>>();
        let state = conf_state(&list(0), &list(1), &list(2), &list(3), bits >> 12 == 1);
        check(&state);
        accepted += usize::from(Configuration::from_conf_state(&state).is_ok());
    }
    // A node can be in six of the sixteen combinations of lists: none, V, L, O, V+O, O+N.
    let possible = 6_usize.pow(3);
    let (without_voters, only_left_over) = (4_usize.pow(3), 1);
    let valid = possible - without_voters + only_left_over;
    let not_joint = 3_usize.pow(3) - 2_usize.pow(3) + 1;
    assert_eq!(
        accepted,
        valid + (valid - not_joint),
        "joint configurations are valid with and without auto_leave"
    );
}

proptest! {
    #[test]
    fn random_lists_are_validated_correctly(
        lists in proptest::collection::vec(proptest::collection::vec(1_u64..=5, 0..4), 4),
        auto_leave: bool,
    ) {
        check(&conf_state(&lists[0], &lists[1], &lists[2], &lists[3], auto_leave));
    }

    /// Puts each node into a valid combination of lists, so that most configurations are valid.
    #[test]
    fn valid_configurations_survive_the_round_trip(
        places in proptest::collection::vec(0_u8..6, 5),
        order in Just((1_u64..=5).collect::<Vec<u64>>()).prop_shuffle(),
        auto_leave: bool,
    ) {
        let at = |wanted: &[u8]| {
            let place = |n: &u64| places[usize::try_from(*n).unwrap() - 1];
            order.iter().copied().filter(|n| wanted.contains(&place(n))).collect::<Vec<u64>>()
        };
        check(&conf_state(&at(&[1, 2]), &at(&[3]), &at(&[2, 4, 5]), &at(&[5]), auto_leave));
    }
}
