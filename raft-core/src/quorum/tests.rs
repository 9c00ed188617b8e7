//! Compares quorums with brute force, which tries every index and every way to cast the missing votes.

#![allow(clippy::arithmetic_side_effects)]

use std::collections::BTreeSet;
use std::vec::Vec;

use proptest::collection::vec;
use proptest::prelude::*;
use raft_proto::{Index, NodeId};

use super::{Electorate, JointQuorum, MajorityQuorum, VoteResult};

fn id(n: u64) -> NodeId {
    NodeId::new(n).unwrap()
}

fn majority(voters: &[u64]) -> MajorityQuorum {
    MajorityQuorum::new(voters.iter().map(|n| id(*n)))
}

fn joint(incoming: &[u64], outgoing: &[u64]) -> JointQuorum {
    JointQuorum { incoming: majority(incoming), outgoing: majority(outgoing) }
}

/// Returns a function that looks up a node's value. `values[0]` belongs to node 1.
fn by_id<T: Copy>(values: &[T]) -> impl Fn(NodeId) -> T + '_ {
    |id| values[usize::try_from(id.get()).unwrap() - 1]
}

fn indexes(acked: &[u64]) -> Vec<Index> {
    acked.iter().map(|index| Index::new(*index)).collect()
}

// -- brute force

/// Returns whether more than half of these voters fulfil the condition.
fn is_majority(half: &BTreeSet<u64>, has: impl Fn(u64) -> bool) -> bool {
    half.iter().filter(|n| has(**n)).count() * 2 > half.len()
}

/// Tries every index, up to the highest that any voter has acknowledged.
fn naive_committed(halves: &[BTreeSet<u64>], acked: &[u64]) -> Option<u64> {
    let halves: Vec<_> = halves.iter().filter(|half| !half.is_empty()).collect();
    if halves.is_empty() {
        return None;
    }
    let top = acked.iter().copied().max().unwrap_or(0);
    (0..=top).rev().find(|threshold| {
        halves.iter().all(|half| is_majority(half, |n| acked[usize::try_from(n).unwrap() - 1] >= *threshold))
    })
}

/// Tries every way in which the missing votes could be cast.
fn naive_vote(halves: &[BTreeSet<u64>], votes: &[Option<bool>]) -> VoteResult {
    let open: Vec<usize> = (0..votes.len()).filter(|at| votes[*at].is_none()).collect();
    let mut outcomes = BTreeSet::new();
    for way in 0..(1_u32 << open.len()) {
        let granted = |n: u64| {
            let at = usize::try_from(n).unwrap() - 1;
            votes[at].unwrap_or_else(|| {
                let bit = open.iter().position(|other| *other == at).unwrap();
                way >> bit & 1 == 1
            })
        };
        outcomes.insert(halves.iter().all(|half| half.is_empty() || is_majority(half, granted)));
    }
    match (outcomes.contains(&true), outcomes.contains(&false)) {
        (true, false) => VoteResult::Won,
        (false, true) => VoteResult::Lost,
        (_, _) => VoteResult::Pending,
    }
}

fn set(voters: &[u64]) -> BTreeSet<u64> {
    voters.iter().copied().collect()
}

/// Returns all numbers with `digits` digits in this base, as lists of digits.
fn all_tables(base: usize, digits: usize) -> Vec<Vec<usize>> {
    (0..digits).fold(Vec::from([Vec::new()]), |tables, _| {
        tables
            .iter()
            .flat_map(|table| {
                (0..base).map(move |digit| table.iter().copied().chain([digit]).collect::<Vec<usize>>())
            })
            .collect()
    })
}

/// Returns all subsets of nodes 1 to `n`.
fn subsets(n: u64) -> Vec<Vec<u64>> {
    (0..1_u64 << n).map(|bits| (1..=n).filter(|node| bits >> (node - 1) & 1 == 1).collect()).collect()
}

// -- examples

#[test]
fn only_a_single_voter_is_the_only_voter() {
    assert!(joint(&[1], &[]).is_only(id(1)));
    assert!(!joint(&[1], &[]).is_only(id(2)));
    assert!(!joint(&[1, 2], &[]).is_only(id(1)));
    assert!(!joint(&[1], &[1]).is_only(id(1)), "both halves must be left first");
    assert!(!joint(&[], &[]).is_only(id(1)));
}

// -- exhaustive tests of small quorums

#[test]
fn small_joint_commits_match_brute_force() {
    for acked in all_tables(4, 4) {
        let acked: Vec<u64> = acked.iter().map(|index| u64::try_from(*index).unwrap()).collect();
        let by_index = indexes(&acked);
        for incoming in subsets(4) {
            for outgoing in subsets(4) {
                let expected = naive_committed(&[set(&incoming), set(&outgoing)], &acked);
                let given = joint(&incoming, &outgoing).committed_index(by_id(&by_index));
                assert_eq!(given.map(Index::get), expected, "{incoming:?} {outgoing:?} {acked:?}");
            }
        }
    }
}

#[test]
fn small_joint_votes_match_brute_force() {
    let cast = [None, Some(false), Some(true)];
    for votes in all_tables(3, 4) {
        let votes: Vec<Option<bool>> = votes.iter().map(|vote| cast[*vote]).collect();
        for incoming in subsets(4) {
            for outgoing in subsets(4) {
                let expected = naive_vote(&[set(&incoming), set(&outgoing)], &votes);
                let quorum = joint(&incoming, &outgoing);
                assert_eq!(
                    quorum.vote_result(by_id(&votes)),
                    expected,
                    "{incoming:?} {outgoing:?} {votes:?}"
                );
            }
        }
    }
}

#[test]
fn small_group_commits_match_brute_force() {
    for acked in all_tables(3, 4) {
        let acked: Vec<u64> = acked.iter().map(|index| u64::try_from(*index).unwrap()).collect();
        for groups in all_tables(3, 4) {
            for voters in subsets(4) {
                let group = |n: u64| u64::try_from(groups[usize::try_from(n).unwrap() - 1]).unwrap();
                let acks = |n: u64| acked[usize::try_from(n).unwrap() - 1];
                let in_two = |threshold: u64| {
                    let holders: Vec<u64> =
                        voters.iter().copied().filter(|n| acks(*n) >= threshold).collect();
                    let spanned: BTreeSet<u64> =
                        holders.iter().map(|n| group(*n)).filter(|g| *g != 0).collect();
                    holders.len() * 2 > voters.len() && spanned.len() >= 2
                };
                let quorum = majority(&voters);
                for threshold in 0..3 {
                    let member = |id: NodeId| (acks(id.get()) >= threshold).then(|| group(id.get()));
                    let expected = voters.is_empty() || in_two(threshold);
                    assert_eq!(quorum.is_group_quorum(member), expected, "{voters:?} {acked:?} {groups:?}");
                }
                if let Some(expected) = (0..3).rev().find(|threshold| in_two(*threshold)) {
                    let given =
                        quorum.group_committed_index(|id| (Index::new(acks(id.get())), group(id.get())));
                    assert_eq!(given.map(Index::get), Some(expected), "{voters:?} {acked:?} {groups:?}");
                }
            }
        }
    }
}

#[test]
fn each_half_needs_two_groups() {
    let quorum = joint(&[1, 2, 3], &[3, 4, 5]);
    let held = |by: &'static [(u64, u64)]| {
        move |id: NodeId| by.iter().find(|(n, _)| *n == id.get()).map(|(_, group)| *group)
    };
    assert!(quorum.is_group_quorum(held(&[(1, 1), (3, 2), (4, 1)])));
    assert!(!quorum.is_group_quorum(held(&[(1, 1), (3, 2), (4, 2)])), "the outgoing half has a single group");
    assert!(!quorum.is_group_quorum(held(&[(1, 1), (3, 2)])), "no quorum of the outgoing half");
    assert!(joint(&[1, 3], &[]).is_group_quorum(held(&[(1, 1), (3, 2)])), "there is no outgoing half");
}

#[test]
fn a_joint_group_commit_needs_both_halves() {
    // In each half, two groups hold the second-highest index.
    let acks = [(9, 1), (7, 2), (5, 1), (3, 2), (1, 1)];
    let acked = |id: NodeId| {
        let (index, group) = by_id(&acks)(id);
        (Index::new(index), group)
    };
    let committed = |incoming: &[u64], outgoing: &[u64]| {
        joint(incoming, outgoing).group_committed_index(acked).map(Index::get)
    };
    assert_eq!(committed(&[1, 2, 3], &[3, 4, 5]), Some(3));
    assert_eq!(committed(&[3, 4, 5], &[1, 2, 3]), Some(3));
    assert_eq!(committed(&[1, 2, 3], &[]), Some(7));
    assert_eq!(committed(&[], &[]), None);
}

// -- voters that may have forgotten their promises

/// The page of the lab follows the same table.
#[test]
fn voters_decide_as_in_the_table() {
    let nodes =
        |digits: &str| digits.chars().filter_map(|n| n.to_digit(10)).map(u64::from).collect::<Vec<_>>();
    let has = |digits: &str, id: NodeId| nodes(digits).contains(&id.get());
    for line in include_str!("decisions.txt").lines().filter(|line| !line.starts_with('#')) {
        let columns: Vec<_> = line.split_whitespace().collect();
        let [voters, outgoing, agree, lost, age, decide] = columns[..] else { panic!("{line}") };
        let present = joint(&nodes(voters), &nodes(outgoing));
        let electorate = Electorate { newest: None, present: &present, next: None };
        let wins = |leader| electorate.supports(leader, |id| has(agree, id) && !has(lost, id));
        let founds = age == "new" && present.voters().all(|id| has(agree, id));
        let decided = founds || present.is_quorum(|id| has(agree, id)) && present.voters().any(wins);
        assert_eq!(decided, decide == "yes", "{line}");
    }
}

// -- random tests of larger quorums

const NODES: usize = 14;

/// Generates up to 12 voters, with some duplicates. With more than 9, another algorithm is used.
fn half() -> impl Strategy<Value = Vec<u64>> {
    let distinct = proptest::sample::subsequence((1..=14).collect::<Vec<u64>>(), 0..=12).prop_shuffle();
    (distinct, vec(any::<proptest::sample::Index>(), 0..3)).prop_map(|(mut voters, repeated)| {
        for at in repeated {
            if !voters.is_empty() {
                voters.push(*at.get(&voters));
            }
        }
        voters
    })
}

proptest! {
    #[test]
    fn random_commits_match_brute_force(
        incoming in half(),
        outgoing in half(),
        acked in vec(0_u64..20, NODES),
    ) {
        let by_index = indexes(&acked);
        let given = joint(&incoming, &outgoing).committed_index(by_id(&by_index));
        prop_assert_eq!(given.map(Index::get), naive_committed(&[set(&incoming), set(&outgoing)], &acked));
        let given = majority(&incoming).committed_index(by_id(&by_index));
        prop_assert_eq!(given.map(Index::get), naive_committed(&[set(&incoming)], &acked));
    }

    #[test]
    fn random_votes_match_brute_force(
        incoming in half(),
        outgoing in half(),
        votes in vec(prop_oneof![1 => Just(None), 3 => any::<bool>().prop_map(Some)], NODES),
    ) {
        let given = joint(&incoming, &outgoing).vote_result(by_id(&votes));
        prop_assert_eq!(given, naive_vote(&[set(&incoming), set(&outgoing)], &votes));
        let given = majority(&incoming).vote_result(by_id(&votes));
        prop_assert_eq!(given, naive_vote(&[set(&incoming)], &votes));
    }

    #[test]
    fn voters_are_sorted_without_duplicates(incoming in half(), outgoing in half()) {
        let quorum = joint(&incoming, &outgoing);
        let expected: BTreeSet<u64> = incoming.iter().chain(&outgoing).copied().collect();
        prop_assert!(quorum.voters().map(NodeId::get).eq(expected.iter().copied()));
        for n in 1..=14 {
            prop_assert_eq!(quorum.contains(id(n)), expected.contains(&n));
            prop_assert_eq!(quorum.incoming.contains(id(n)), incoming.contains(&n));
        }
        prop_assert_eq!(quorum.incoming.is_empty(), incoming.is_empty());
    }
}
