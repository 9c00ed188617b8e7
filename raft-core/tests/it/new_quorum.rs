//! A leader refuses a change whose voters have no working quorum, and accepts the right uses that resemble
//! one.

use raft_core::ConfChangeKind::{self, AddLearner, AddVoter, Remove};
use raft_core::{ConfChangeProposal, ConfChangeRefusal};

use crate::cluster::Cluster;
use crate::helpers::*;

/// Returns a cluster that node 1 leads, beside the empty nodes 8 and 9.
fn led(voters: &[u64]) -> Cluster {
    let mut cluster = Cluster::with_spares(voters, &[8, 9], |_| {});
    cluster.elect(1);
    cluster
}

fn add_learner(cluster: &mut Cluster, n: u64) {
    cluster.change_and_settle(1, change(&[(AddLearner, n)]));
    cluster.compact(1);
    cluster.rounds(3);
    assert!(cluster.peer(1, n).caught_up);
}

fn stop(cluster: &mut Cluster, n: u64) {
    cluster.isolate(n);
    cluster.rounds(11);
}

/// Proposes a change, and checks that the cluster still commits afterwards.
fn is_accepted(cluster: &mut Cluster, steps: &[(ConfChangeKind, u64)]) -> bool {
    let proposal = cluster.change(1, change(steps)).unwrap();
    cluster.settle();
    cluster.compact_if_new(1);
    cluster.rounds(30);
    cluster.propose_and_settle(1, "write");
    assert_eq!(cluster.commit(1), cluster.last(1));
    match proposal {
        ConfChangeProposal::Refused { reason: ConfChangeRefusal::VotersCatchingUp, .. } => false,
        other => matches!(other, ConfChangeProposal::Appended { .. }) || panic!("{other:?}"),
    }
}

#[test]
fn a_dead_learner_is_not_promoted_if_the_quorum_would_need_it() {
    for (voters, dead) in [(&[1][..], &[9][..]), (&[1, 2, 3], &[3, 9])] {
        let mut cluster = led(voters);
        add_learner(&mut cluster, 9);
        dead.iter().for_each(|n| stop(&mut cluster, *n));
        assert!(cluster.peer(1, 9).caught_up);
        assert!(!is_accepted(&mut cluster, &[(AddVoter, 9)]));
        cluster.heal();
        cluster.rounds(3);
        assert!(is_accepted(&mut cluster, &[(AddVoter, 9)]));
    }
}

#[test]
fn a_healthy_cluster_adds_a_voter_that_has_not_started() {
    for voters in 2..=5 {
        let mut cluster = led(&[1, 2, 3, 4, 5][..voters]);
        cluster.isolate(9);
        assert!(is_accepted(&mut cluster, &[(AddVoter, 9)]));
    }
}

#[test]
fn a_single_voter_adds_a_voter_that_it_has_never_contacted() {
    assert!(is_accepted(&mut led(&[1]), &[(AddVoter, 9)]));
}

#[test]
fn beside_a_dead_voter_a_fourth_must_be_a_learner_first() {
    let mut cluster = led(&[1, 2, 3]);
    stop(&mut cluster, 3);
    assert!(!is_accepted(&mut cluster, &[(AddVoter, 9)]));
    add_learner(&mut cluster, 9);
    assert!(is_accepted(&mut cluster, &[(AddVoter, 9)]));
}

#[test]
fn a_dead_voter_is_removed_or_replaced_but_its_live_peer_is_not() {
    for (steps, accepts) in
        [(&[(Remove, 2)][..], false), (&[(Remove, 3)], true), (&[(AddVoter, 9), (Remove, 3)], true)]
    {
        let mut cluster = led(&[1, 2, 3]);
        stop(&mut cluster, 3);
        assert_eq!(is_accepted(&mut cluster, steps), accepts, "{steps:?}");
    }
}

#[test]
fn a_learner_is_promoted_while_it_lags() {
    let mut cluster = led(&[1]);
    add_learner(&mut cluster, 9);
    cluster.isolate(9);
    (0..500).for_each(|_| cluster.propose_and_settle(1, "write"));
    cluster.heal();
    assert!(is_accepted(&mut cluster, &[(AddVoter, 9)]));
}
