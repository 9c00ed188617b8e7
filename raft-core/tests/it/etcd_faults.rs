//! Runs schedules that break etcd's core. `fuzz/mutants/BUGS.md` describes the faults. Two more concern
//! snapshots from the storage and are in `storage_snapshots`.

use raft_core::ConfChangeKind::{AddLearner, AddVoter, Remove};
use raft_core::{ConfChangeTransition, Config, ProposeError, ReadMode, RoleKind, Storage};

use crate::cluster::{Cluster, Disk, asynchronous, figure_2};
use crate::helpers::*;

/// The protocol of the paper's figure 2, with asynchronous disk writes.
fn asynchronous_figure_2(config: &mut Config) {
    figure_2(config);
    asynchronous(config);
}

/// Node 3 leads three nodes in term 1 and has replicated "a" at index 2. Writes of node 1 are held from now
/// on.
fn slow_disk_at_1() -> Cluster {
    let mut cluster = Cluster::with(3, asynchronous_figure_2);
    cluster.elect(3);
    cluster.propose_and_settle(3, "a");
    cluster.rounds(1);
    cluster.set_disk(1, Disk::Held);
    cluster
}

fn all_apply(cluster: &mut Cluster, commands: &[&str]) {
    cluster.rounds(2);
    for n in cluster.numbers() {
        assert_eq!(cluster.applied(n), commands, "node {n}");
    }
}

// -- B160: a node leads the same term twice

#[test]
fn a_candidate_that_forgets_its_term_never_led_it() {
    let mut cluster = slow_disk_at_1();
    cluster.campaign(1);
    cluster.settle();
    // In etcd the vote requests were already sent, so node 1 leads term 2 and replicates "x".
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Candidate, 2));
    assert_eq!(cluster.propose(1, "x"), Err(ProposeError::Campaigning));
    assert_eq!((cluster.term(2), cluster.term(3)), (1, 1), "no vote was requested");

    cluster.restart_with_working_disk(1);
    assert_eq!(cluster.term(1), 1, "term 2 is forgotten");
    cluster.elect(1);
    assert_eq!(cluster.term(1), 2);
    cluster.propose(1, "y").unwrap();
    all_apply(&mut cluster, &["a", "y"]);
}

#[test]
fn a_leader_that_loses_its_entries_remembers_that_it_led() {
    let mut cluster = slow_disk_at_1();
    cluster.campaign(1);
    assert!(cluster.persist_one(1), "its term and vote");
    cluster.settle();
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Leader, 2));
    cluster.propose_and_settle(1, "x");
    assert_eq!(
        (cluster.applied(2), cluster.applied(3)),
        (vec!["a".into(), "x".into()], vec!["a".into(), "x".into()])
    );
    assert_eq!(cluster.applied(1), ["a"], "its own copy isn't durable");

    cluster.restart_with_working_disk(1);
    assert_eq!((cluster.term(1), cluster.last(1)), (2, 2));
    cluster.campaign(1);
    cluster.settle();
    assert_eq!(
        (cluster.role(1), cluster.term(1)),
        (RoleKind::Follower, 3),
        "it campaigned in a new term and lost, because it lacks x"
    );
    cluster.elect(2);
    cluster.propose(2, "y").unwrap();
    all_apply(&mut cluster, &["a", "x", "y"]);
}

// -- B101: all nodes are up and connected, but no leader is ever elected

#[test]
fn a_cluster_elects_after_its_leader_left_without_telling_the_commit() {
    for kind in [AddLearner, Remove] {
        for configure in [figure_2 as fn(&mut Config), |_| {}] {
            let mut cluster = Cluster::with(2, configure);
            cluster.elect(2);
            cluster.propose_and_settle(2, "a");
            cluster.rounds(1);
            // Node 2 removes or demotes itself. Node 1 acknowledges that entry.
            cluster.propose_change(2, change(&[(kind, 2)]));
            cluster.deliver_if(is_append);
            cluster.lose_if(|message| message.from == id(2));
            cluster.propose_and_settle(2, "x");
            assert_eq!((cluster.role(2), cluster.last(2), cluster.commit(2)), (RoleKind::Follower, 4, 3));
            assert_eq!(
                (cluster.last(1), cluster.commit(1)),
                (3, 2),
                "node 1 doesn't know that the change is committed"
            );
            assert_eq!(cluster.conf_state(1), conf_state(&[1, 2], &[]));

            cluster.lose_if(|_| false);
            let rounds = (1..100).find(|_| {
                cluster.round();
                cluster.leader() == Some(1)
            });
            assert!(rounds.is_some_and(|rounds| rounds < 60), "{kind:?}: {rounds:?}");
            cluster.propose_and_settle(1, "y");
            assert_eq!(cluster.applied(1), ["a", "y"]);
            assert_eq!(cluster.conf_state(1).voters, ids(&[1]));
        }
    }
}

// -- B068: a stale lease read right after a transfer

#[test]
fn a_leader_that_sent_timeout_now_serves_no_more_lease_reads() {
    let mut cluster = Cluster::elected(3, |config| config.lease_reads = true);
    cluster.rounds(2);
    cluster.read(1, "before", ReadMode::Lease).unwrap();
    cluster.settle();
    cluster.read(1, "by lease", ReadMode::Lease).unwrap();
    assert_eq!(cluster.slot(1).reads.len(), 2, "it has a lease");
    cluster.node_mut(1).transfer_leader(id(3)).unwrap();
    cluster.pump(1);
    cluster.cut_one_way(2, 1);
    cluster.cut_one_way(3, 1);
    cluster.read(1, "during", ReadMode::Lease).unwrap();
    assert_eq!(cluster.slot(1).reads.len(), 2);
    cluster.deliver_if(is_timeout_now);
    cluster.settle();
    let roles = (cluster.role(3), cluster.role(1));
    assert_eq!(roles, (RoleKind::Leader, RoleKind::Leader), "in different terms");
    cluster.propose_and_settle(3, "newer");
    cluster.read(1, "after", ReadMode::Lease).unwrap();
    assert_eq!(cluster.slot(1).reads.len(), 2, "a stale read");
}

// -- B161: reads that no remaining peer can confirm

#[test]
fn pending_reads_are_answered_when_the_leader_becomes_the_only_voter() {
    let mut cluster = Cluster::elected(2, |_| {});
    cluster.rounds(1);
    cluster.propose_change(1, change(&[(Remove, 2)]));
    cluster.deliver_if(is_append);
    cluster.lose_if(is_heartbeat);
    cluster.read(1, "r", ReadMode::Quorum).unwrap();
    assert_eq!(cluster.slot(1).reads.len(), 0);
    cluster.settle();
    assert_eq!(cluster.conf_state(1), conf_state(&[1], &[]));
    assert_eq!((cluster.slot(1).reads.len(), cluster.status(1).pending_reads), (1, 0));
}

#[test]
fn a_read_is_answered_at_once_if_the_leader_is_the_only_voter_of_both_halves() {
    let mut cluster = Cluster::elected(1, |_| {});
    cluster.change_and_settle(1, transition(ConfChangeTransition::JointExplicit, &[(AddVoter, 1)]));
    assert_eq!(cluster.conf_state(1), joint(&[1], &[1]));
    cluster.read(1, "r", ReadMode::Quorum).unwrap();
    assert_eq!(cluster.slot(1).reads.len(), 1);
}

// -- B162: candidates that can't win block those that can

#[test]
fn constant_campaigns_of_short_logs_do_not_block_longer_ones() {
    let mut cluster = Cluster::with_logs(&[&[1, 1], &[1, 1], &[1, 1], &[], &[]], figure_2);
    let mut elections = 0;
    let ticks = (1..=20).find(|_| {
        for short in [4, 5] {
            cluster.campaign(short);
            cluster.settle();
            assert_eq!(cluster.role(short), RoleKind::Follower, "three nodes refuse");
            elections += 1;
        }
        for long in 1..=3 {
            cluster.tick(long);
        }
        cluster.settle();
        cluster.leader().is_some()
    });
    // Campaigns of others don't restart the election timers, which expire within two election timeouts.
    assert!(ticks.is_some_and(|ticks| ticks < 20), "{ticks:?} ticks, {elections} elections");
    assert!(cluster.leader().is_some_and(|leader| leader <= 3));
}

// -- B165: counting on entries that aren't durable

#[test]
fn a_candidate_requests_votes_only_once_its_whole_log_is_durable() {
    let mut cluster = slow_disk_at_1();
    // The last entries of term 1 are still being written when node 1 campaigns.
    cluster.propose_and_settle(3, "b");
    cluster.propose_and_settle(3, "c");
    cluster.crash(3);
    cluster.campaign(1);
    while cluster.disk(1).hard_state().term < term(2) {
        assert!(
            !cluster.network.iter().any(is_vote_request),
            "a vote request was sent before the candidate's own vote was durable"
        );
        assert!(cluster.persist_one(1));
    }
    assert_eq!(cluster.disk(1).last_index().unwrap(), index(4));
    cluster.settle();
    assert_eq!(cluster.role(1), RoleKind::Leader, "with the vote of node 2");
    assert_eq!(cluster.peer(1, 1).match_index, index(4), "the leader's own match index is durable");
    assert_eq!(cluster.last(1), 5, "the first entry of its term isn't durable");
}

#[test]
fn a_leader_counts_only_the_durable_part_of_its_own_log() {
    let mut cluster = Cluster::elected(3, asynchronous_figure_2);
    cluster.rounds(1);
    cluster.set_disk(1, Disk::Held);
    cluster.isolate(3);
    cluster.propose(1, "x").unwrap();
    cluster.propose_and_settle(1, "y");
    let known = |cluster: &Cluster| {
        (cluster.peer(1, 1).match_index, cluster.peer(1, 2).match_index, cluster.commit(1))
    };
    assert_eq!(known(&cluster), (index(1), index(3), 1), "only node 2 has stored both entries");
    while cluster.peer(1, 1).match_index < index(3) {
        assert!(cluster.persist_one(1));
        let own = cluster.peer(1, 1).match_index;
        assert!(own <= cluster.disk(1).last_index().unwrap());
        assert_eq!(cluster.commit(1), own.get(), "both nodes have stored these entries");
    }

    // The commit index may exceed the leader's durable index if the followers are a quorum (thesis §10.2.1).
    cluster.heal();
    cluster.persist_all(1);
    cluster.settle();
    cluster.rounds(2);
    cluster.persist_all(1);
    cluster.propose_and_settle(1, "z");
    assert_eq!((cluster.commit(1), cluster.peer(1, 1).match_index), (4, index(3)));
    assert_eq!((cluster.status(1).durable, cluster.applied(1)), (index(3), vec!["x".into(), "y".into()]));
    cluster.persist_all(1);
    cluster.release_disk(1);
    all_apply(&mut cluster, &["x", "y", "z"]);
}
