//! No request of `Pending` waits forever, and none is given up before ten election timeouts.

use raft_core::ConfChangeKind::{AddLearner, Remove};
use raft_core::{Body, Config, Pending, ReadError, WriteFailure};

use crate::cluster::{Cluster, Disk, figure_2};
use crate::helpers::*;

fn forwarding(config: &mut Config) {
    config.forward_proposals = true;
}

/// Checks that `ended` is empty for ten election timeouts, and returns what it has after 25.
fn outcome<T: std::fmt::Debug>(cluster: &mut Cluster, ended: impl Fn(&mut Cluster) -> Vec<T>) -> Vec<T> {
    cluster.rounds(99);
    let early = ended(cluster);
    assert!(early.is_empty(), "{early:?}");
    cluster.rounds(151);
    ended(cluster)
}

fn unknown(at: u64) -> Result<u64, WriteFailure> {
    Err(WriteFailure::Unknown { index: index(at) })
}

#[test]
fn the_writes_of_a_leader_that_is_cut_off_end_whether_it_steps_down_or_not() {
    for configure in [|_: &mut Config| {}, figure_2] {
        let mut cluster = Cluster::elected(3, configure);
        cluster.isolate(1);
        cluster.client_writes(1, "a");
        assert_eq!(outcome(&mut cluster, |it| it.answers(1)), [("a", unknown(2))]);
    }
}

#[test]
fn a_later_write_gets_its_own_time() {
    let mut cluster = Cluster::elected(3, figure_2);
    cluster.isolate(1);
    cluster.client_writes(1, "a");
    cluster.rounds(105);
    cluster.client_writes(1, "b");
    cluster.rounds(99);
    assert_eq!(cluster.answers(1), [("a", unknown(2))]);
    cluster.rounds(10);
    assert_eq!(cluster.answers(1), [("b", unknown(3))]);
}

#[test]
fn a_forwarded_write_ends_if_its_node_is_removed_after_the_receipt() {
    let mut cluster = Cluster::elected(3, forwarding);
    cluster.lose_if(|message| message.to == id(2) && is_append(message));
    cluster.client_writes(2, "a");
    cluster.settle();
    cluster.change_and_settle(1, change(&[(Remove, 2)]));
    assert_eq!(outcome(&mut cluster, |it| it.answers(2)), [("a", unknown(2))]);
}

#[test]
fn a_confirmed_read_ends_if_its_entries_never_arrive() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.lose_if(|message| message.to == id(2) && is_append(message));
    cluster.propose_and_settle(1, "a");
    cluster.client_reads(2, "r");
    cluster.settle();
    assert_eq!(outcome(&mut cluster, |it| it.read_answers(2)), [("r", Err(ReadError::TimedOut))]);
}

#[test]
fn the_read_of_a_leader_without_a_quorum_ends() {
    let mut cluster = Cluster::elected(3, figure_2);
    cluster.isolate(1);
    cluster.client_reads(1, "r");
    assert_eq!(outcome(&mut cluster, |it| it.read_answers(1)), [("r", Err(ReadError::TimedOut))]);
}

#[test]
fn a_write_ends_if_its_node_waits_in_vain_for_a_snapshot() {
    let mut cluster = Cluster::elected(3, forwarding);
    cluster.lose_if(is_snapshot);
    cluster.node_mut(2).request_snapshot().unwrap();
    cluster.client_writes(2, "a");
    cluster.settle();
    assert_eq!(outcome(&mut cluster, |it| it.answers(2)), [("a", unknown(2))]);
}

#[test]
fn a_committed_write_waits_for_a_slow_disk() {
    let mut cluster = Cluster::elected(3, forwarding);
    cluster.set_disk(2, Disk::Held);
    cluster.client_writes(2, "a");
    cluster.rounds(99);
    cluster.release_disk(2);
    assert_eq!(cluster.answers(2), [("a", Ok(2))]);
}

#[test]
fn the_requests_of_a_node_whose_disk_hangs_end() {
    for n in [1, 2] {
        let mut cluster = Cluster::elected(3, forwarding);
        cluster.set_disk(n, Disk::Held);
        cluster.client_writes(n, "a");
        cluster.settle();
        cluster.client_reads(n, "r");
        cluster.settle();
        assert_eq!(cluster.commit(n), 2);
        assert_eq!(outcome(&mut cluster, |it| it.answers(n)), [("a", unknown(2))]);
        assert_eq!(cluster.read_answers(n), [("r", Err(ReadError::TimedOut))]);
    }
}

#[test]
fn a_read_ends_if_the_disk_hangs_on_the_commit_index_of_a_change() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.cut_one_way(3, 1);
    cluster.cut_one_way(2, 1);
    cluster.propose_change(1, change(&[(AddLearner, 4)]));
    cluster.settle();
    cluster.set_disk(2, Disk::Held);
    cluster.heal();
    cluster.rounds(3);
    cluster.client_reads(2, "r");
    cluster.settle();
    assert_eq!((cluster.commit(2), cluster.node(2).applied_index()), (2, index(1)));
    assert_eq!(outcome(&mut cluster, |it| it.read_answers(2)), [("r", Err(ReadError::TimedOut))]);
}

#[test]
fn a_read_ends_if_the_disk_hangs_on_a_received_snapshot() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.isolate(2);
    cluster.propose_and_settle(1, "a");
    cluster.compact(1);
    cluster.set_disk(2, Disk::Held);
    cluster.heal();
    cluster.node_mut(1).report_unreachable(id(2));
    cluster.rounds(3);
    cluster.client_reads(2, "r");
    cluster.settle();
    assert_eq!((cluster.commit(2), cluster.node(2).applied_index()), (2, index(1)));
    assert_eq!(outcome(&mut cluster, |it| it.read_answers(2)), [("r", Err(ReadError::TimedOut))]);
}

#[test]
fn a_committed_write_ends_if_its_node_requests_a_snapshot_before_it_is_delivered() {
    let mut cluster = Cluster::elected(3, forwarding);
    cluster.lose_if(is_snapshot);
    cluster.set_disk(2, Disk::Held);
    cluster.client_writes(2, "a");
    let receipt = loop {
        cluster.deliver_next();
        if let Some(receipt) = cluster.take_if(|it| matches!(it.body, Body::Receipt(_))).pop() {
            break receipt;
        }
    };
    cluster.settle();
    cluster.deliver(receipt);
    cluster.node_mut(2).request_snapshot().unwrap();
    cluster.release_disk(2);
    assert_eq!(outcome(&mut cluster, |it| it.answers(2)), [("a", unknown(2))]);
}

#[test]
fn a_write_that_the_caller_has_forwarded_by_itself_ends() {
    let mut cluster = Cluster::elected(3, |_| {});
    let (node, mut pending) = (cluster.node_mut(2), Pending::<&str>::new());
    pending.add_write(node, at(1, 2), "a");
    let ended = (1..=250).find(|_| {
        node.tick();
        pending.on_ready(&node.ready());
        pending.next_failed_write().is_some_and(|it| it == ("a", WriteFailure::Unknown { index: index(2) }))
    });
    assert_eq!(ended, Some(100));
}

#[test]
fn a_cluster_that_always_has_requests_in_flight_gives_none_up() {
    let mut cluster = Cluster::elected(3, forwarding);
    for _ in 0..300 {
        for n in 1..=2 {
            cluster.client_writes(n, "w");
            cluster.client_reads(n, "r");
        }
        (1..=3).for_each(|n| cluster.tick(n));
        cluster.take_all().into_iter().for_each(|message| cluster.deliver(message));
    }
    cluster.settle();
    for n in 1..=2 {
        assert_eq!(cluster.answers(n).iter().filter(|(_, answer)| answer.is_ok()).count(), 300);
        assert_eq!(cluster.read_answers(n), [("r", Ok(())); 300]);
    }
}
