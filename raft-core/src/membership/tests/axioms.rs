//! Checks the axioms of `fuzz/proof/world.py` on the real quorums, for every electorate of up to six nodes
//! and every change that can follow it.

use std::collections::BTreeSet;
use std::format;
use std::vec::Vec;

use raft_proto::ConfChangeKind::{AddLearner, AddVoter, Remove, Update};
use raft_proto::{ConfChangeSingle, ConfChangeV2, ConfState, Index, NodeId};

use super::id;
use crate::membership::{Configuration, History, PendingChange};

const NODES: u64 = 6;
const SETS: u64 = 1 << NODES;

fn among(set: u64) -> impl Fn(NodeId) -> bool {
    move |node| set & (1 << (node.get() - 1)) != 0
}

/// Returns a bit for each set of nodes that passes the test.
fn family(test: impl Fn(u64) -> bool) -> u64 {
    (0..SETS).filter(|set| test(*set)).map(|set| 1 << set).sum()
}

/// Returns whether each set of one family intersects each of the other. Both include all supersets, so it is
/// enough to look at complements, whose bits are in reverse order.
fn meet(a: u64, b: u64) -> bool {
    a & b.reverse_bits() == 0
}

fn quorums(history: &History) -> u64 {
    family(|set| history.voters().is_quorum(among(set)))
}

/// Returns the quorums and the fallback quorums. An outsider leads, so the exception for pairs doesn't apply.
fn deciders(history: &History, pending: Option<&PendingChange>) -> u64 {
    quorums(history) | family(|set| history.electorate(pending).supports(id(NODES + 1), among(set)))
}

/// Returns all simple changes, the joint changes to all sets of voters, and cancelled ones of both kinds.
fn all_changes() -> Vec<ConfChangeV2> {
    let step = |kind, n| ConfChangeSingle { kind, node: NodeId::new(n) };
    let mut all = Vec::from([Vec::new(), [step(AddVoter, 0), step(Remove, 0)].into()]);
    for kind in [AddVoter, AddLearner, Remove, Update] {
        all.extend((0..=NODES).map(|n| Vec::from([step(kind, n)])));
    }
    for set in 1..SETS {
        all.push((1..=NODES).map(|n| step(if among(set)(id(n)) { AddVoter } else { Remove }, n)).collect());
    }
    all.into_iter().map(|changes| ConfChangeV2 { changes, ..ConfChangeV2::default() }).collect()
}

#[test]
fn the_quorums_of_all_reachable_electorates_meet() {
    let alone = Configuration::from_conf_state(&ConfState::of_voters([id(1)])).unwrap();
    let (changes, mut seen) = (all_changes(), BTreeSet::new());
    let mut open = Vec::from([History::new(alone, Index::ZERO)]);
    while let Some(before) = open.pop() {
        let (old_quorums, old_deciders) = (quorums(&before), deciders(&before, None));
        assert!(meet(old_deciders, old_deciders), "{before:?}");
        let restarted = History::new((*before).clone(), Index::ZERO);
        assert_eq!(deciders(&restarted, None) & !old_deciders, 0, "{before:?}");
        if before.voters().is_pair() {
            assert_eq!(old_deciders, family(|set| before.voters().voters().all(among(set))));
        }
        for change in &changes {
            let mut after = before.clone();
            if after.apply_at(change, Index::ZERO).is_err() {
                continue;
            }
            if before.is_changed_by(change, &after) {
                let pending = PendingChange { index: Index::ZERO, voters: after.voters().clone() };
                assert_eq!(deciders(&before, Some(&pending)), old_quorums, "{before:?} {change:?}");
                assert!(meet(old_quorums, deciders(&after, None)), "{before:?} {change:?}");
            } else {
                assert_eq!(deciders(&after, None), old_deciders, "{before:?} {change:?}");
            }
            if seen.insert(format!("{:?}", after.electorate(None))) {
                open.push(after);
            }
        }
    }
    // Simple configurations, joint ones, and those of four or six voters with a newest one.
    assert_eq!(seen.len(), 63 + 63 * 63 + 15 * 4 + 6);
}
