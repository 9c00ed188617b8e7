//! Conditions on which the proof in `fuzz/proof` relies, and which only rare schedules put to the test.

use raft_core::ConfChangeKind::{AddLearner, AddVoter, Remove};
use raft_core::{Body, MemoryStorage, Message, ReadMode, RoleKind, Standing};

use crate::cluster::{Cluster, figure_2};
use crate::helpers::*;
use crate::setups::{founder, lead, led};

/// Loses all further messages between these nodes and the others.
fn partition(cluster: &mut Cluster, side: &[u64]) {
    let side = ids(side);
    cluster.lose_if(move |message| side.contains(&message.from) != side.contains(&message.to));
}

/// Node 3 of five has lost its disk, and holds many entries of term 1 that are never committed. Node 2 leads
/// term 2, and is partitioned from nodes 1 and 3.
fn with_a_long_obsolete_log() -> Cluster {
    let mut cluster = led(&[1, 2, 3, 4, 5], &[], |_| {});
    partition(&mut cluster, &[1, 3]);
    cluster.wipe(3, MemoryStorage::joining());
    cluster.propose_all(1, &["obsolete"; 10]);
    lead(&mut cluster, 1);
    assert_eq!((cluster.status(3).standing, cluster.last(3)), (Standing::CatchingUp, 12));
    cluster.elect(2);
    cluster
}

#[test]
fn an_entry_of_an_earlier_term_does_not_replace_the_fence() {
    let mut cluster = with_a_long_obsolete_log();
    cluster.lose_if(|message| is_append(message) && message.to == id(3));
    cluster.tick(2);
    cluster.settle();
    assert!(cluster.sent.iter().any(|message| matches!(message.body, Body::ReadIndexReply(_))));
    assert_eq!(cluster.status(3).standing, Standing::CatchingUp);
    cluster.heal();
    lead(&mut cluster, 2);
    assert_eq!(cluster.status(3).standing, Standing::Full);
}

/// The late request must not make the deposed leader count node 3 as holding the fence of node 4.
#[test]
fn a_late_request_and_a_lost_disk_during_a_removal_lose_no_write() {
    let mut cluster = with_a_long_obsolete_log();
    let late = cluster.sent.iter().rfind(|message| is_read_request(message)).unwrap().clone();
    cluster.heal();
    lead(&mut cluster, 2);
    let last = cluster.last(2);
    cluster.deliver(late);
    lead(&mut cluster, 2);
    assert_eq!(cluster.last(2), last + 1, "node 1 forwards the request");

    // Only nodes 1 and 2 learn that the removal is committed.
    cluster.propose_change(2, change(&[(Remove, 5)]));
    cluster.deliver_if(is_append);
    partition(&mut cluster, &[1, 2]);
    cluster.settle();
    cluster.compact(2);
    assert_eq!([2, 3].map(|n| cluster.conf_state(n).voters.len()), [4, 5]);

    // One acceptance covers the removal and "x", so node 5 still counts for both.
    cluster.node_mut(3).campaign().unwrap();
    cluster.settle_without(is_append);
    cluster.propose(3, "x").unwrap();
    lead(&mut cluster, 3);
    assert_eq!(cluster.applied(3), ["x"]);

    partition(&mut cluster, &[1, 2, 4]);
    cluster.wipe(4, MemoryStorage::joining());
    lead(&mut cluster, 2);
    cluster.propose(2, "y").unwrap();
    cluster.read(2, "stale", ReadMode::Quorum).unwrap();
    lead(&mut cluster, 2);
    assert_eq!((cluster.status(4).standing, cluster.last(4)), (Standing::CatchingUp, cluster.last(2)));
    assert_eq!(cluster.slot(2).reads, []);

    cluster.heal();
    lead(&mut cluster, 3);
    assert_eq!([1, 2, 3, 4].map(|n| cluster.applied(n)), [["x"]; 4]);
}

/// Node 3 refuses a pre-vote because of its longer log, and is told that a change is committed. As far as it
/// knows, that happened in term 5, so it must not use the new voters in an earlier term.
#[test]
fn a_commit_index_from_a_later_term_takes_the_node_into_that_term() {
    for campaigns in [false, true] {
        let mut cluster = led(&[1, 2, 3], &[4], |config| config.pre_vote = true);
        cluster.propose_change(1, change(&[(AddVoter, 4)]));
        cluster.deliver_if(is_append);
        cluster.lose_if(|message| has_entries(message) && message.to != id(3));
        cluster.propose(1, "x").unwrap();
        cluster.deliver_if(is_append);
        cluster.isolate(3);
        lead(&mut cluster, 1);
        assert_eq!([2, 3].map(|n| (cluster.commit(n), cluster.last(n))), [(2, 2), (1, 3)]);
        if campaigns {
            cluster.node_mut(3).campaign().unwrap();
            cluster.settle();
        }

        cluster.heal();
        partition(&mut cluster, &[2, 3]);
        cluster.deliver(message(4, 2, 5, request_vote(at(1, 2))));
        cluster.node_mut(2).campaign().unwrap();
        cluster.settle();
        assert_eq!((cluster.commit(3), cluster.term(3), cluster.role(3)), (2, 5, RoleKind::Follower));
    }
}

/// Restarts all nodes, and lets node 1 campaign. Returns its call to node 2. No call is delivered.
fn start_roll_call(cluster: &mut Cluster) -> Message {
    cluster.restart_as_new_cluster();
    cluster.node_mut(1).campaign().unwrap();
    cluster.settle_without(is_roll_call);
    cluster.take_lost().into_iter().find(|call| call.to == id(2)).unwrap()
}

/// The outdated call stands for that of an earlier incarnation of node 1, in the same term.
#[test]
fn a_voter_confirms_no_vote_for_an_outdated_log() {
    let outdated = start_roll_call(&mut led(&[1, 2, 3], &[], |_| {}));
    let mut cluster = led(&[1, 2, 3], &[], |_| {});
    cluster.propose_and_settle(1, "x");
    let current = start_roll_call(&mut cluster);
    cluster.deliver(outdated);
    assert_eq!(cluster.take_all(), []);
    cluster.deliver(current);
    cluster.settle();
    assert_eq!(cluster.leader(), Some(1));
}

#[test]
fn a_voter_that_lost_its_disk_after_its_vote_confirms_only_provisionally() {
    let mut cluster = led(&[1, 2, 3], &[], |_| {});
    let call = start_roll_call(&mut cluster);
    cluster.wipe(2, MemoryStorage::joining());
    cluster.deliver(message(1, 2, 2, request_vote(at(1, 1))));
    cluster.deliver(call);
    assert!(cluster.network.iter().any(is_heartbeat_reply));
    cluster.settle();
    assert_eq!(cluster.role(1), RoleKind::Candidate);
}

#[test]
fn a_voter_of_a_pair_needs_the_vote_and_the_confirmation_of_the_other() {
    let mut cluster = led(&[1, 2], &[], |_| {});
    cluster.node_mut(2).campaign().unwrap();
    cluster.settle_without(is_vote_reply);
    assert_eq!(cluster.role(2), RoleKind::Candidate);
    start_roll_call(&mut cluster);
    assert_eq!(cluster.role(1), RoleKind::Candidate);
}

/// Adds a fourth voter and runs `then`. Returns whether node 2 wins with the full votes of only nodes 1 and
/// 2, which are a quorum of the first three voters.
fn first_voters_elect(then: impl Fn(&mut Cluster)) -> bool {
    let mut cluster = led(&[1, 2, 3], &[4, 5], |_| {});
    cluster.change_and_settle(1, change(&[(AddVoter, 4)]));
    then(&mut cluster);
    partition(&mut cluster, &[1, 2, 3]);
    cluster.wipe(3, MemoryStorage::joining());
    cluster.node_mut(2).campaign().unwrap();
    cluster.settle_without(is_append);
    cluster.role(2) == RoleKind::Leader
}

#[test]
fn the_previous_voters_count_until_the_log_holds_the_next_change() {
    assert!(first_voters_elect(|_| {}));
    assert!(first_voters_elect(|cluster| cluster.change_and_settle(1, change(&[(Remove, 5)]))), "a learner");
    assert!(!first_voters_elect(|cluster| {
        cluster.propose_change(1, change(&[(AddVoter, 5)]));
        cluster.settle_without(is_append_reply);
    }));
}

#[test]
fn the_previous_voters_do_not_count_after_a_snapshot() {
    assert!(!first_voters_elect(|cluster| {
        cluster.isolate(2);
        cluster.change_and_settle(1, change(&[(AddVoter, 5)]));
        cluster.compact(1);
        cluster.heal();
        lead(cluster, 1);
        assert_eq!(cluster.conf_state(2), cluster.conf_state(1));
    }));
}

/// Node 1 leads on as a learner. It holds the fence with node 3, and they are two of three previous voters.
#[test]
fn the_previous_voters_commit_no_fence_for_a_pair() {
    let mut cluster = led(&[1, 2, 3], &[], |config| config.step_down_on_removal = false);
    cluster.change_and_settle(1, change(&[(AddLearner, 1)]));
    cluster.compact(1);
    cluster.wipe(2, MemoryStorage::joining());
    lead(&mut cluster, 1);
    assert_eq!([1, 2, 3].map(|n| cluster.last(n)), [3; 3]);
    assert_eq!(cluster.status(2).standing, Standing::CatchingUp);
}

/// Node 1 campaigns in a new cluster of three voters, of which these have lost their disks.
fn bootstrapping(wiped: &[u64]) -> Cluster {
    let mut cluster = Cluster::from_disks([1, 2, 3].map(|n| (n, founder(&[1, 2, 3]))), figure_2);
    cluster.restart_as_new_cluster();
    wiped.iter().for_each(|n| cluster.wipe(*n, MemoryStorage::joining()));
    cluster.node_mut(1).campaign().unwrap();
    cluster
}

#[test]
fn a_roll_call_gives_full_standing_only_to_initial_voters() {
    let mut cluster = bootstrapping(&[3]);
    cluster.settle_without(is_append);
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!([2, 3].map(|n| cluster.status(n).standing), [Standing::Full, Standing::Blank]);
}

#[test]
fn a_new_cluster_needs_all_confirmations_and_a_quorum_of_initial_voters() {
    let mut cluster = bootstrapping(&[]);
    cluster.settle_without(|message| is_roll_call(message) && message.to == id(3));
    assert_eq!(cluster.role(1), RoleKind::Candidate);

    let mut cluster = bootstrapping(&[2, 3]);
    cluster.settle();
    assert_eq!(cluster.role(1), RoleKind::Candidate);
}

/// Nodes 2 and 3 restart before the first entry, so the leader commits nothing without their requests. The
/// only request that arrives is that of a node which has joined with a snapshot.
#[test]
fn a_node_that_has_joined_does_not_catch_up_as_an_initial_voter() {
    let joined = with_a_long_obsolete_log().sent.into_iter().rfind(is_read_request).unwrap();
    let mut cluster = bootstrapping(&[]);
    cluster.settle_without(is_append);
    for n in [2, 3] {
        cluster.crash_and_restart(n);
    }
    cluster.lose_if(is_read_request);
    cluster.deliver(joined);
    lead(&mut cluster, 1);
    assert_eq!([2, 3].map(|n| cluster.peer(1, n).match_index), [index(2); 2]);
    assert!(!cluster.sent.iter().any(|message| matches!(message.body, Body::ReadIndexReply(_))));
}

/// Late appends restore the log of node 2, so the leader never notices the loss.
#[test]
fn a_heartbeat_reply_after_an_unnoticed_loss_confirms_no_read() {
    let mut cluster = led(&[1, 2, 3], &[], |_| {});
    let late = cluster.sent.iter().find(|message| has_entries(message) && message.to == id(2)).cloned();
    cluster.crash(3);
    cluster.wipe(2, MemoryStorage::joining());
    cluster.deliver(late.unwrap());
    cluster.read(1, "r", ReadMode::Quorum).unwrap();
    cluster.deliver_if(is_heartbeat);
    let reply = cluster.take_if(is_heartbeat_reply).remove(0);
    cluster.deliver(reply);
    assert_eq!(cluster.slot(1).reads, []);
}

#[test]
fn a_node_that_knows_a_committed_entry_refuses_an_empty_log() {
    let mut cluster = with_a_long_obsolete_log();
    cluster.deliver(message(1, 3, 5, request_vote(at(0, 0))));
    assert_eq!(cluster.take_all(), [message(3, 1, 5, refused_with_commit(at(1, 1)))]);
}

/// Each leader counts its rounds from one, and may have another entry at the accepted index.
#[test]
fn replies_from_an_earlier_term_of_the_leader_confirm_no_read_and_commit_nothing() {
    let mut cluster = led(&[1, 2, 3], &[], |_| {});
    cluster.read(1, "first", ReadMode::Quorum).unwrap();
    cluster.settle_without(is_heartbeat_reply);
    let late = cluster.take_lost().remove(0);
    cluster.elect(2);
    cluster.elect(1);
    cluster.read(1, "second", ReadMode::Quorum).unwrap();
    cluster.deliver(late);
    assert_eq!(cluster.slot(1).reads, []);

    cluster.propose(1, "x").unwrap();
    cluster.deliver(message(2, 1, 1, accepted(4)));
    assert_eq!((cluster.commit(1), cluster.last(1)), (3, 4));
}
