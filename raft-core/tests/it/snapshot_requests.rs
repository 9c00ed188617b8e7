//! Followers that request a snapshot for their state machine, even if their log is complete.

use raft_core::{
    AppendEntriesReply, Body, CampaignError, Config, MemoryStorage, Message, PeerState, RawNode, RoleKind,
    SnapshotRequestError, SnapshotStatus, WhyNotLeader,
};

use crate::cluster::{Cluster, Disk, asynchronous, disk_with, figure_2};
use crate::helpers::*;

fn is_request(message: &Message) -> bool {
    matches!(message.body, Body::AppendEntriesReply(AppendEntriesReply::SnapshotWanted { .. }))
}

fn wanted(at_least: u64) -> Body {
    Body::AppendEntriesReply(AppendEntriesReply::SnapshotWanted { at_least: index(at_least) })
}

/// Node 1 leads three nodes, which have applied entries 1 to 4.
fn elected(configure: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::elected(3, |config| {
        figure_2(config);
        configure(config);
    });
    cluster.propose_all(1, &["a", "b", "c"]);
    cluster.settle();
    cluster.rounds(1);
    cluster
}

fn request(cluster: &mut Cluster, n: u64) {
    cluster.node_mut(n).request_snapshot().unwrap();
    cluster.pump(n);
}

/// Returns the index of the snapshot on this disk, or zero.
fn restored(cluster: &Cluster, n: u64) -> u64 {
    use raft_core::Storage;
    cluster.disk(n).snapshot(index(0), id(n)).map_or(0, |snapshot| snapshot.metadata.index.get())
}

#[test]
fn a_follower_replicates_entries_while_it_waits_for_a_snapshot() {
    for configure in [figure_2 as fn(&mut Config), asynchronous] {
        let mut cluster = elected(configure);
        // Without node 2, the quorum needs node 3.
        cluster.isolate(2);
        request(&mut cluster, 3);
        cluster.settle();
        assert_eq!(cluster.status(3).snapshot_wanted, Some(index(4)));
        cluster.propose_and_settle(1, "d");
        cluster.rounds(1);
        assert_eq!((cluster.commit(1), cluster.commit(3)), (5, 5), "node 3 acknowledges entries");
        assert_eq!(cluster.slot(3).applied.len(), 4, "node 3 applies nothing");
        assert_eq!(restored(&cluster, 3), 0);

        cluster.compact(1);
        cluster.propose(1, "e").unwrap();
        cluster.propose_and_settle(1, "f");
        cluster.rounds(2);
        assert_eq!(restored(&cluster, 3), 5);
        assert_eq!(cluster.status(3).snapshot_wanted, None);
        assert_eq!(
            cluster.applied(3),
            cluster.applied(1),
            "entries after the snapshot are applied from the log"
        );
        assert_eq!((cluster.commit(3), cluster.last(3)), (7, 7));
        assert_eq!(cluster.peer(1, 3).state, PeerState::Replicate, "the leader doesn't probe");
    }
}

/// The snapshot and the rest of the log are one write. A crash before it leaves the log unchanged.
#[test]
fn a_crash_during_a_requested_snapshot_loses_no_acknowledged_entry() {
    for completed in [false, true] {
        let mut cluster = elected(asynchronous);
        cluster.compact(1);
        cluster.isolate(2);
        request(&mut cluster, 3);
        cluster.propose(1, "d").unwrap();
        cluster.deliver_if(|message| message.to == id(3) && is_append(message));
        cluster
            .deliver_if(|message| message.from == id(3) && is_append_reply(message) && !is_request(message));
        assert_eq!(cluster.peer(1, 3).match_index, index(5));
        cluster.set_disk(3, Disk::Held);
        cluster.settle();
        assert!(cluster.held_writes(3) > 0);
        if completed {
            cluster.persist_all(3);
            assert_eq!(restored(&cluster, 3), 4);
        }
        cluster.crash_and_restart(3);
        assert_eq!(cluster.last(3), 5, "completed: {completed}");
        cluster.set_disk(3, Disk::Immediate);
        cluster.rounds(3);
        assert_eq!(cluster.status(3).lost, None);
        assert_eq!(cluster.applied(3), cluster.applied(1));
    }
}

/// While the first snapshot is being written, a second request brings another one of the same entries. Later
/// entries are applied only after the second snapshot was restored.
#[test]
fn nothing_is_applied_between_two_snapshots_of_the_same_entries() {
    let mut cluster = elected(|config| {
        asynchronous(config);
        config.max_apply_ahead = 8;
    });
    cluster.compact(1);
    cluster.set_disk(3, Disk::Held);
    for _ in 0..2 {
        request(&mut cluster, 3);
        // The node's own request waits for its disk.
        cluster.step(message(3, 1, 1, wanted(4))).unwrap();
        cluster.deliver_if(is_snapshot);
        assert_eq!(cluster.status(3).snapshot_wanted, None, "the snapshot arrived");
        cluster.node_mut(1).report_snapshot(id(3), SnapshotStatus::Finished);
    }
    cluster.propose_and_settle(1, "d");
    cluster.rounds(1);
    cluster.persist_all(3);
    assert_eq!((cluster.status(3).applied, cluster.slot(3).applied.len()), (index(5), 5));
    assert_eq!(cluster.applied(3), cluster.applied(1));
}

#[test]
fn the_request_is_repeated_with_each_heartbeat() {
    let mut cluster = elected(|_| {});
    request(&mut cluster, 3);
    assert_eq!(cluster.take_if(is_request).len(), 1, "lost");
    for _ in 0..3 {
        cluster.tick(1);
        cluster.deliver_if(is_heartbeat);
        assert_eq!(cluster.take_if(is_request).len(), 1);
        cluster.take_all();
    }
    cluster.compact(1);
    cluster.rounds(3);
    assert_eq!(restored(&cluster, 3), 4);
    cluster.sent.clear();
    cluster.rounds(3);
    assert!(!cluster.sent.iter().any(is_request));
}

#[test]
fn only_one_requested_snapshot_is_in_flight() {
    let mut cluster = elected(|_| {});
    cluster.compact(1);
    let sent = |cluster: &mut Cluster| {
        cluster.step(message(3, 1, 1, wanted(4))).unwrap();
        cluster.take_all().iter().filter(|message| is_snapshot(message)).count()
    };
    assert_eq!((sent(&mut cluster), sent(&mut cluster)), (1, 0));
    cluster.node_mut(1).report_snapshot(id(3), SnapshotStatus::Failed);
    assert_eq!((sent(&mut cluster), sent(&mut cluster)), (1, 0));
    cluster.node_mut(1).report_snapshot(id(3), SnapshotStatus::Finished);
    assert_eq!(sent(&mut cluster), 1, "the peer still requests a snapshot");
    assert!(!cluster.peer(1, 3).paused, "entries are sent as before");
}

#[test]
fn a_snapshot_must_cover_all_delivered_entries() {
    let mut cluster = elected(|_| {});
    request(&mut cluster, 3);
    cluster.take_all();
    let offer = |at| {
        let snapshot = snapshot(at, conf_state(&[1, 2, 3], &[]));
        Body::InstallSnapshot(raft_core::InstallSnapshot { snapshot }.into())
    };
    cluster.step(message(1, 3, 1, offer(at(1, 3)))).unwrap();
    assert_eq!((restored(&cluster, 3), cluster.status(3).snapshot_wanted), (0, Some(index(4))));
    cluster.step(message(1, 3, 1, offer(at(1, 4)))).unwrap();
    assert_eq!((restored(&cluster, 3), cluster.status(3).snapshot_wanted), (4, None));
}

#[test]
fn a_requested_snapshot_does_not_replace_another_committed_entry() {
    let mut cluster = elected(|_| {});
    request(&mut cluster, 3);
    cluster.deliver(message(2, 3, 2, install(snapshot(at(2, 4), conf_state(&[1, 2, 3], &[])))));
    assert_eq!((restored(&cluster, 3), cluster.log_terms(3)), (0, vec![1; 4]));
}

#[test]
fn a_node_that_waits_for_a_snapshot_does_not_campaign() {
    let mut cluster = elected(|_| {});
    request(&mut cluster, 3);
    cluster.isolate(3);
    cluster.ticks(3, 100);
    assert_eq!(cluster.role(3), RoleKind::Follower);
    assert!(matches!(cluster.node_mut(3).campaign(), Err(CampaignError::SnapshotWanted)));
    let why =
        RawNode::builder(Config::new(id(3), 0)).start(disk_with(&[1, 2, 3], &[1], 1)).map(|mut node| {
            node.request_snapshot().unwrap();
            node.inspect().why_not_leader()
        });
    assert!(matches!(
        why.unwrap(),
        Some(WhyNotLeader::CannotCampaign { reason: CampaignError::SnapshotWanted })
    ));

    cluster.node_mut(3).cancel_snapshot_request();
    cluster.pump(3);
    cluster.ticks(3, 100);
    assert_eq!(cluster.role(3), RoleKind::Candidate, "it can campaign without the snapshot");
}

#[test]
fn only_followers_can_request_a_snapshot() {
    let mut cluster = elected(|_| {});
    assert_eq!(cluster.node_mut(1).request_snapshot(), Err(SnapshotRequestError::NotAFollower));
    cluster.isolate(2);
    cluster.node_mut(2).campaign().unwrap();
    assert_eq!(cluster.node_mut(2).request_snapshot(), Err(SnapshotRequestError::NotAFollower));
    let storage = MemoryStorage::new_cluster(ids(&[1, 2]));
    let mut node = RawNode::builder(Config::new(id(1), 0)).start(storage).unwrap();
    assert_eq!(node.request_snapshot(), Ok(()), "the request waits for a leader");
    assert!(!node.has_ready());
    node.step(message(2, 1, 1, heartbeat(0))).unwrap();
    assert!(node.ready().persisted_messages.iter().any(is_request));
}

#[test]
fn the_request_continues_under_a_new_leader() {
    let mut cluster = elected(|_| {});
    request(&mut cluster, 3);
    cluster.take_all();
    cluster.elect(2);
    cluster.compact(2);
    cluster.rounds(3);
    assert_eq!(cluster.status(3).snapshot_wanted, None);
    assert!(restored(&cluster, 3) >= 4);
    assert_eq!(cluster.applied(3), cluster.applied(2));
}

/// Without pre-vote and check-quorum, only a campaign tells a leader about a higher term. A node that waits
/// for a snapshot can't campaign.
#[test]
fn a_node_that_waits_at_a_higher_term_tells_the_leader() {
    let mut cluster = elected(|_| {});
    // This request raises the term of node 3.
    cluster.step(message(2, 3, 2, request_vote(at(0, 0)))).unwrap();
    cluster.take_all();
    assert_eq!(cluster.status(3).term, term(2));
    request(&mut cluster, 3);
    cluster.rounds(60);
    let leader = cluster.status(3).leader;
    assert_eq!(leader.map(|id| id.get()), cluster.leader());
    assert!(leader.is_some());
}

fn request_covering(cluster: &mut Cluster, n: u64) {
    cluster.node_mut(n).request_covering_snapshot().unwrap();
    cluster.pump(n);
}

/// The quorum needs node 3, whose acknowledgement of its last entry is lost.
#[test]
fn a_covering_snapshot_leaves_no_acknowledged_entry_to_write_again() {
    for configure in [figure_2 as fn(&mut Config), asynchronous] {
        let mut cluster = elected(configure);
        cluster.isolate(2);
        cluster.propose(1, "d").unwrap();
        cluster.deliver_if(is_append);
        request_covering(&mut cluster, 3);
        cluster.take_all();
        cluster.propose(1, "e").unwrap();
        cluster.rounds(3);
        assert_eq!((cluster.commit(1), cluster.last(3)), (5, 5));

        let late = raft_core::InstallSnapshot { snapshot: snapshot(at(1, 4), conf_state(&[1, 2, 3], &[])) };
        cluster.step(message(1, 3, 1, Body::InstallSnapshot(late.into()))).unwrap();
        assert_eq!((restored(&cluster, 3), cluster.status(3).snapshot_wanted), (0, Some(index(5))));

        cluster.compact(1);
        cluster.rounds(4);
        assert_eq!((restored(&cluster, 3), cluster.commit(3)), (5, 6));
        assert_eq!(cluster.applied(3), cluster.applied(1));
    }
}

#[test]
fn a_node_that_waits_for_a_covering_snapshot_lets_a_new_leader_commit() {
    let mut cluster = elected(|_| {});
    cluster.propose(1, "d").unwrap();
    cluster.deliver_if(is_append);
    request_covering(&mut cluster, 3);
    cluster.take_all();
    cluster.isolate(1);
    cluster.elect(2);
    cluster.rounds(2);
    assert_eq!((cluster.commit(2), cluster.status(3).snapshot_wanted), (6, Some(index(6))));
    cluster.compact(2);
    cluster.rounds(3);
    assert_eq!(restored(&cluster, 3), 6);
}
