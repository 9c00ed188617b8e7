//! Compares membership changes with a simple model: a node's new place depends only on its old place and on
//! the last step of the change that names it.

use std::collections::{BTreeMap, BTreeSet};
use std::string::ToString;
use std::vec::Vec;

use proptest::collection::vec;
use proptest::prelude::*;
use raft_proto::{ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfChangeV2, ConfState, NodeId};

use super::{conf_state, id};
use crate::membership::Configuration;
use crate::report::ConfChangeError;
use ConfChangeKind::{AddLearner, AddVoter, Remove, Update};

fn configuration(state: &ConfState) -> Configuration {
    Configuration::from_conf_state(state).unwrap()
}

fn singles(changes: &[(ConfChangeKind, u64)]) -> Vec<ConfChangeSingle> {
    changes.iter().map(|(kind, node)| ConfChangeSingle { kind: *kind, node: NodeId::new(*node) }).collect()
}

fn change(transition: ConfChangeTransition, changes: &[(ConfChangeKind, u64)]) -> ConfChangeV2 {
    ConfChangeV2 { transition, changes: singles(changes), ..ConfChangeV2::default() }
}

fn auto(changes: &[(ConfChangeKind, u64)]) -> ConfChangeV2 {
    change(ConfChangeTransition::Auto, changes)
}

/// Returns the configuration after the change, in its stored form.
fn after(state: &ConfState, change: &ConfChangeV2) -> Result<ConfState, ConfChangeError> {
    configuration(state).apply(change).map(|next| next.to_conf_state())
}

// -- the model

/// The lists that contain a node.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Place {
    incoming: bool,
    outgoing: bool,
    learns: bool,
    learns_next: bool,
}

type Places = BTreeMap<u64, Place>;

fn places(state: &ConfState) -> Places {
    let of = |n: u64| Place {
        incoming: state.voters.contains(&id(n)),
        outgoing: state.voters_outgoing.contains(&id(n)),
        learns: state.learners.contains(&id(n)),
        learns_next: state.learners_next.contains(&id(n)),
    };
    (1..=9).map(|n| (n, of(n))).collect()
}

fn stored(places: &Places, auto_leave: bool) -> ConfState {
    let all = |is: fn(&Place) -> bool| {
        places.iter().filter(|(_, place)| is(place)).map(|(n, _)| *n).collect::<Vec<u64>>()
    };
    conf_state(
        &all(|place| place.incoming),
        &all(|place| place.learns),
        &all(|place| place.outgoing),
        &all(|place| place.learns_next),
        auto_leave,
    )
}

/// Returns the last step of the change that affects this node.
fn last_step(change: &ConfChangeV2, n: u64) -> Option<ConfChangeKind> {
    let of_node = change.changes.iter().filter(|single| single.node == Some(id(n)));
    of_node.map(|single| single.kind).rfind(|kind| *kind != Update)
}

fn model(state: &ConfState, change: &ConfChangeV2) -> Result<ConfState, ConfChangeError> {
    let joint = !state.voters_outgoing.is_empty();
    let leaves = change.changes.is_empty() && change.transition == ConfChangeTransition::Auto;
    let simple = change.changes.len() == 1 && change.transition == ConfChangeTransition::Auto;
    let mut next = places(state);
    if leaves {
        if !joint {
            return Err(ConfChangeError::NotJoint);
        }
        for place in next.values_mut() {
            let learns = place.learns || place.learns_next;
            *place = Place { incoming: place.incoming, learns, ..Place::default() };
        }
        return Ok(stored(&next, false));
    }
    if joint {
        return Err(if simple { ConfChangeError::JointPending } else { ConfChangeError::AlreadyJoint });
    }
    if !simple && state.voters.is_empty() {
        return Err(ConfChangeError::NoVotersToLeave);
    }
    for (n, place) in &mut next {
        let outgoing = place.incoming && !simple;
        let Place { incoming, learns, .. } = *place;
        *place = match last_step(change, *n) {
            None => Place { incoming, outgoing, learns, learns_next: false },
            Some(AddVoter) => Place { incoming: true, outgoing, ..Place::default() },
            Some(AddLearner) => Place { incoming: false, outgoing, learns: !outgoing, learns_next: outgoing },
            Some(Remove | Update) => Place { outgoing, ..Place::default() },
        };
    }
    if next.values().all(|place| !place.incoming) {
        return Err(ConfChangeError::NoVotersLeft);
    }
    let before = places(state);
    if simple && (1..=9).filter(|n| before[n].incoming != next[n].incoming).count() > 1 {
        return Err(ConfChangeError::MoreThanOneVoter);
    }
    Ok(stored(&next, !simple && change.transition != ConfChangeTransition::JointExplicit))
}

/// Returns the members that are removed and added again. Voters of the outgoing half are never removed.
fn model_renewed(state: &ConfState, change: &ConfChangeV2) -> Vec<NodeId> {
    let simple = change.changes.len() == 1 && change.transition == ConfChangeTransition::Auto;
    let leaves = change.changes.is_empty() && change.transition == ConfChangeTransition::Auto;
    let renewed = |n: &u64| {
        let place = places(state)[n];
        let kept = place.outgoing || (place.incoming && !simple && !leaves);
        let words: Vec<ConfChangeKind> =
            change.changes.iter().filter(|single| single.node == Some(id(*n))).map(|s| s.kind).collect();
        let removed = words.iter().position(|kind| *kind == Remove);
        let again = words.iter().rposition(|kind| matches!(kind, AddVoter | AddLearner));
        place != Place::default() && !kept && removed.is_some() && removed < again
    };
    (1..=9).filter(renewed).map(id).collect()
}

// -- quorums by brute force

fn is_quorum(state: &ConfState, set: u32) -> bool {
    [&state.voters, &state.voters_outgoing].iter().all(|half| {
        let count = half.iter().filter(|id| set >> id.get() & 1 == 1).count();
        half.is_empty() || 2 * count > half.len()
    })
}

/// Returns whether each quorum of one configuration overlaps each quorum of the other. To check this, it
/// tests that the nodes outside a quorum are never a quorum.
fn quorums_overlap(old: &ConfState, new: &ConfState) -> bool {
    let sets = || (0..1_u32 << 7).filter(|set| set & 1 == 0);
    sets().all(|set| !is_quorum(old, set) || !is_quorum(new, !set & 0b111_1110))
}

// -- single rules

#[test]
fn each_rule_has_its_error() {
    let one = conf_state(&[1], &[3], &[], &[], false);
    let joint = conf_state(&[1], &[], &[1, 2], &[], true);
    let none = ConfState::default();
    let explicit = ConfChangeTransition::JointExplicit;
    for (state, change, error) in [
        (&one, auto(&[(Remove, 1)]), ConfChangeError::NoVotersLeft),
        (&one, auto(&[(AddLearner, 1)]), ConfChangeError::NoVotersLeft),
        (&one, change(explicit, &[(Remove, 1)]), ConfChangeError::NoVotersLeft),
        (&none, auto(&[(AddLearner, 1)]), ConfChangeError::NoVotersLeft),
        (&joint, change(explicit, &[]), ConfChangeError::AlreadyJoint),
        (&joint, auto(&[(AddVoter, 4), (AddVoter, 5)]), ConfChangeError::AlreadyJoint),
        (&none, change(explicit, &[(AddVoter, 1)]), ConfChangeError::NoVotersToLeave),
        (&one, auto(&[]), ConfChangeError::NotJoint),
        (&none, auto(&[]), ConfChangeError::NotJoint),
        (&joint, auto(&[(AddVoter, 4)]), ConfChangeError::JointPending),
    ] {
        assert_eq!(after(state, &change), Err(error), "{state:?} {change:?}");
        assert!(!error.to_string().is_empty());
    }
    // An entry can't request a simple change with two steps, so this calls the function.
    let three = configuration(&conf_state(&[1, 2, 3], &[], &[], &[], false));
    let two = singles(&[(Remove, 1), (AddVoter, 4)]);
    assert_eq!(three.simple(&two), Err(ConfChangeError::MoreThanOneVoter));
}

#[test]
fn the_oracle_notices_quorums_that_do_not_overlap() {
    // Checks the oracle of the property below (thesis §4.1).
    let (old, new) =
        (conf_state(&[1, 2, 3], &[], &[], &[], false), conf_state(&[1, 4, 5], &[], &[], &[], false));
    assert!(!quorums_overlap(&old, &new));
    let joint = conf_state(&[1, 4, 5], &[], &[1, 2, 3], &[], false);
    assert!(quorums_overlap(&old, &joint) && quorums_overlap(&joint, &new));
}

// -- properties

fn any_change() -> impl Strategy<Value = ConfChangeV2> {
    let kind = prop_oneof![Just(AddVoter), Just(AddVoter), Just(Remove), Just(AddLearner), Just(Update)];
    let transition = prop_oneof![
        3 => Just(ConfChangeTransition::Auto),
        1 => Just(ConfChangeTransition::JointImplicit),
        1 => Just(ConfChangeTransition::JointExplicit),
    ];
    (transition, vec((kind, 0_u64..=6), 0..4)).prop_map(|(transition, changes)| change(transition, &changes))
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(2_000) })]

    /// Applies a series of changes. Each result must match the model, and the quorums of consecutive
    /// configurations must overlap.
    #[test]
    fn random_changes_match_the_model(
        first in proptest::collection::btree_set(1_u64..=6, 0..=6),
        changes in vec(any_change(), 1..12),
    ) {
        let first: Vec<u64> = first.into_iter().collect();
        let mut state = conf_state(&first, &[], &[], &[], false);
        for change in changes {
            let before = configuration(&state);
            let next = after(&state, &change);
            prop_assert_eq!(&next, &model(&state, &change), "{:?} {:?}", state, change);
            prop_assert_eq!(before.renewed_by(&change), model_renewed(&state, &change), "{:?} {:?}", state, change);
            if let Ok(next) = next {
                prop_assert!(state.voters.is_empty() || quorums_overlap(&state, &next), "{:?} {:?}", state, change);
                let distinct: BTreeSet<NodeId> = configuration(&next).members().into_iter().collect();
                prop_assert_eq!(distinct.len(), configuration(&next).members().len());
                prop_assert_eq!(configuration(&next).leaves_by_itself(), next.auto_leave);
                state = next;
            }
        }
    }

    /// This holds for any list of steps.
    #[test]
    fn quorums_overlap_after_any_simple_change(
        voters in proptest::collection::btree_set(1_u64..=6, 1..=6),
        change in any_change(),
    ) {
        let voters: Vec<u64> = voters.into_iter().collect();
        let state = conf_state(&voters, &[], &[], &[], false);
        if let Ok(next) = configuration(&state).simple(&change.changes) {
            let next = next.to_conf_state();
            prop_assert!(!next.voters.is_empty() && quorums_overlap(&state, &next), "{:?} {:?}", state, next);
        }
    }
}
