//! The requests that the reads of a follower share, and the leader's answer without a round of heartbeats.

use raft_core::{Body, ConfChangeKind, ConfChangeTransition, MemoryStorage, Message, ReadMode};

use crate::cluster::{Cluster, leases};
use crate::helpers::*;

/// Begins a quorum read, and takes its request out of the network.
fn request(cluster: &mut Cluster, n: u64) -> Message {
    cluster.read(n, "r", ReadMode::Quorum).unwrap();
    cluster.take_if(is_read_request).pop().unwrap()
}

fn is_answer(message: &Message) -> bool {
    matches!(message.body, Body::ReadIndexReply(_))
}

fn is_answered_at_once(cluster: &mut Cluster, request: Message) -> bool {
    cluster.deliver(request);
    !cluster.take_if(is_answer).is_empty()
}

fn takes_one_round_trip(cluster: &mut Cluster, n: u64) -> bool {
    let request = request(cluster, n);
    is_answered_at_once(cluster, request)
}

#[test]
fn the_reads_of_one_ready_share_a_request() {
    let mut cluster = Cluster::elected(3, |_| {});
    for _ in 0..999 {
        cluster.node_mut(2).read_index("r".into(), ReadMode::Quorum).unwrap();
    }
    cluster.read(2, "r", ReadMode::Quorum).unwrap();
    assert_eq!(cluster.network.len(), 1);
    cluster.settle();
    assert_eq!(cluster.slot(2).reads.len(), 1_000);
}

#[test]
fn an_answer_serves_all_earlier_reads_and_no_later_one() {
    for repeats_number in [true, false] {
        let mut cluster = Cluster::elected(3, |_| {});
        let [_, second, _] = [(); 3].map(|()| request(&mut cluster, 2));
        cluster.deliver(second);
        let mut answer = cluster.take_if(is_answer).pop().unwrap();
        let Body::ReadIndexReply(reply) = &mut answer.body else { unreachable!() };
        reply.id *= u64::from(repeats_number);
        cluster.deliver(answer.clone());
        cluster.deliver(answer);
        assert_eq!(cluster.slot(2).reads.len(), 2);
    }
}

#[test]
fn an_answer_from_a_lease_serves_no_quorum_read() {
    let mut cluster = Cluster::elected(5, leases);
    request(&mut cluster, 2);
    cluster.read(2, "lease", ReadMode::Lease).unwrap();
    cluster.settle();
    assert_eq!(cluster.slot(2).reads.iter().map(|read| &read.context).collect::<Vec<_>>(), ["lease"]);
}

#[test]
fn a_read_takes_one_round_trip_if_the_two_nodes_are_a_quorum() {
    for voters in 2..=5 {
        assert_eq!(takes_one_round_trip(&mut Cluster::elected(voters, |_| {}), 2), voters <= 3);
    }
    let mut cluster = Cluster::of(&[1, 2, 3], &[4], |_| {});
    cluster.elect(1);
    assert!(!takes_one_round_trip(&mut cluster, 4), "a learner");

    let steps = [(ConfChangeKind::AddVoter, 4), (ConfChangeKind::Remove, 3)];
    propose_change(cluster.node_mut(1), transition(ConfChangeTransition::JointExplicit, &steps));
    cluster.tick(1);
    cluster.settle();
    assert_eq!([2, 3, 4].map(|n| takes_one_round_trip(&mut cluster, n)), [true, false, false]);
}

#[test]
fn a_request_of_a_later_term_does_not_confirm_a_deposed_leader() {
    let mut cluster = Cluster::elected(3, |config| config.check_quorum = false);
    cluster.isolate(1);
    cluster.elect(2);
    cluster.heal();
    let request = Message { to: id(1), ..request(&mut cluster, 3) };
    assert!(!is_answered_at_once(&mut cluster, request));
}

#[test]
fn a_follower_that_has_lost_its_disk_confirms_no_leader() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.wipe(2, MemoryStorage::joining());
    cluster.step(message(1, 2, 1, heartbeat(0))).unwrap();
    assert!(!takes_one_round_trip(&mut cluster, 2));
}

#[test]
fn a_request_waits_for_the_first_commit_of_the_term() {
    let mut cluster = Cluster::elected(3, |config| config.check_quorum = false);
    cluster.campaign(2);
    while cluster.node(3).leader() != Some(id(2)) {
        cluster.deliver_if(|message| !is_append_reply(message));
    }
    cluster.step(message(3, 2, 2, accepted(1))).unwrap();
    assert!(!takes_one_round_trip(&mut cluster, 3));
    cluster.settle();
    assert_eq!(cluster.slot(3).reads[0].index, index(2));
}

#[test]
fn an_answer_brings_the_commit_index_that_its_reads_need() {
    let mut cluster = Cluster::elected(3, |config| config.skip_commit_broadcast = true);
    cluster.propose_and_settle(1, "x");
    cluster.read(2, "r", ReadMode::Quorum).unwrap();
    cluster.settle();
    assert_eq!((cluster.commit(2), cluster.commit(3)), (2, 1));
}

#[test]
fn an_answer_commits_no_entry_of_another_leader() {
    let mut cluster = crate::setups::follower(&[1, 1], 1, 1);
    cluster.deliver(message(2, 1, 2, heartbeat(0)));
    let Body::ReadIndex(read) = request(&mut cluster, 1).body else { unreachable!() };
    cluster.deliver(message(2, 1, 2, read_reply(read.id, "", 2)));
    assert_eq!((cluster.slot(1).reads.len(), cluster.commit(1)), (1, 1));
}

/// It may be a late answer to a request to catch up, whose fence needn't be committed.
#[test]
fn an_answer_that_serves_no_read_commits_nothing() {
    let mut cluster = crate::setups::follower(&[1, 1], 1, 1);
    cluster.deliver(message(2, 1, 1, heartbeat(0)));
    let Body::ReadIndex(read) = request(&mut cluster, 1).body else { unreachable!() };
    cluster.deliver(message(2, 1, 1, read_reply(read.id ^ 1, "", 2)));
    assert_eq!(cluster.commit(1), 1);
}
