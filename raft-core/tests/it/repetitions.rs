//! How often a leader repeats probes and snapshots, however many reads there are.

use raft_core::{Message, PeerState, ReadMode, RoleKind, SnapshotStatus};

use crate::cluster::{Cluster, Disk, asynchronous};
use crate::helpers::*;

fn read_often(cluster: &mut Cluster) {
    for _ in 0..10 {
        cluster.read_checked(1, ReadMode::Quorum).unwrap();
        cluster.settle();
    }
}

fn sent_to(cluster: &Cluster, to: u64, is: impl Fn(&Message) -> bool) -> usize {
    cluster.sent.iter().filter(|message| message.to == id(to) && is(message)).count()
}

#[test]
fn a_large_probe_is_repeated_without_its_entries_and_once_per_heartbeat_interval() {
    let mut cluster = Cluster::elected(3, asynchronous);
    cluster.set_disk(3, Disk::Held);
    cluster.node_mut(1).report_unreachable(id(3));
    cluster.sent.clear();
    cluster.node_mut(1).propose(vec![0; 10_000].into()).unwrap();
    cluster.settle();
    for _ in 0..3 {
        // The heartbeats of the tick confirm a read too.
        cluster.node_mut(1).read_index("r".into(), ReadMode::Quorum).unwrap();
        cluster.round();
        read_often(&mut cluster);
    }
    assert_eq!((sent_to(&cluster, 3, has_entries), sent_to(&cluster, 3, is_append)), (1, 4));
    cluster.persist_all(3);
    cluster.settle();
    assert_eq!(cluster.peer(1, 3).state, PeerState::Replicate);
}

#[test]
fn a_leader_waits_longer_for_a_large_append_but_not_forever() {
    let mut cluster = Cluster::elected(3, asynchronous);
    cluster.lose_if(is_append);
    cluster.node_mut(1).propose(vec![0; 1 << 20].into()).unwrap();
    cluster.rounds(100);
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Leader, 1));
    cluster.rounds(30);
    assert_ne!(cluster.role(1), RoleKind::Leader);
}

#[test]
fn repeated_probes_count_towards_the_window() {
    let mut cluster =
        Cluster::elected(3, |config| (config.async_writes, config.max_inflight_bytes) = (true, 1000));
    cluster.set_disk(3, Disk::Held);
    cluster.node_mut(1).report_unreachable(id(3));
    cluster.sent.clear();
    cluster.node_mut(1).propose(vec![0; 300].into()).unwrap();
    cluster.settle();
    cluster.rounds(8);
    assert_eq!((sent_to(&cluster, 3, has_entries), sent_to(&cluster, 3, is_append)), (3, 9));
    cluster.node_mut(1).reconfigure(|config| config.imitates = Some(raft_core::Library::Etcd)).unwrap();
    cluster.round();
    assert_eq!(sent_to(&cluster, 3, has_entries), 4, "without batching, as in etcd, they don't");
}

#[test]
fn requests_that_crossed_a_snapshot_do_not_bring_another() {
    for (end, ticks) in [(SnapshotStatus::Finished, 11), (SnapshotStatus::Failed, 1)] {
        let mut cluster = Cluster::elected(3, asynchronous);
        cluster.compact(1);
        cluster.lose_if(is_snapshot);
        cluster.node_mut(3).request_snapshot().unwrap();
        read_often(&mut cluster);
        cluster.node_mut(1).report_snapshot(id(3), end);
        cluster.rounds(ticks - 1);
        read_often(&mut cluster);
        assert_eq!(sent_to(&cluster, 3, is_snapshot), 1);
        cluster.round();
        assert_eq!(sent_to(&cluster, 3, is_snapshot), 2);
    }
}

#[test]
fn a_read_sends_nothing_to_learners() {
    let mut cluster = Cluster::of(&[1, 2, 3], &[4], |_| {});
    cluster.elect(1);
    cluster.sent.clear();
    read_often(&mut cluster);
    assert_eq!((cluster.slot(1).reads.len(), sent_to(&cluster, 4, |_| true)), (10, 0));
    cluster.node_mut(1).tick();
    read_often(&mut cluster);
    assert_eq!(sent_to(&cluster, 4, is_heartbeat), 1, "a read doesn't displace the heartbeat of a tick");
}

#[test]
fn a_snapshot_that_keeps_failing_is_repeated_ever_later_until_another_has_finished() {
    for is_reported in [true, false] {
        let mut cluster = Cluster::elected(5, |config| config.snapshot_retry_ticks = 1_000);
        [2, 3].into_iter().for_each(|n| cluster.isolate(n));
        cluster.propose_and_settle(1, "x");
        cluster.compact(1);
        cluster.heal();
        cluster.lose_if(is_snapshot);
        cluster.round();
        let other = cluster.sent.iter().find(|it| is_snapshot(it) && it.to == id(2)).unwrap().clone();
        let ticks_until_next = |cluster: &mut Cluster| {
            cluster.sent.clear();
            (1..100).find(|_| {
                cluster.round();
                sent_to(cluster, 3, is_snapshot) > 0
            })
        };
        for ticks in [1, 2, 3, 5, 9, 17, 33, 41, 41] {
            cluster.node_mut(1).report_snapshot(id(3), SnapshotStatus::Failed);
            assert_eq!(ticks_until_next(&mut cluster), Some(ticks));
        }
        cluster.node_mut(1).report_snapshot(id(3), SnapshotStatus::Failed);
        if is_reported {
            cluster.node_mut(1).report_snapshot(id(2), SnapshotStatus::Finished);
        } else {
            cluster.step(other).unwrap();
        }
        assert_eq!(ticks_until_next(&mut cluster), Some(1));
    }
}
