//! Log compaction (§7): when a leader sends a snapshot, and how a follower installs it.

use bytes::Bytes;
use raft_core::{ConfState, Config, PeerState, RawNode, RoleKind, SnapshotStatus, Storage};

use crate::cluster::{Cluster, Disk, asynchronous, disk_with, figure_2};
use crate::helpers::*;
use crate::setups::follower;

/// Node 1 leads and has compacted entries that the isolated node 3 lacks.
fn compacted() -> Cluster {
    let mut cluster = Cluster::elected(3, figure_2);
    cluster.isolate(3);
    cluster.propose_all(1, &["x"; 5]);
    cluster.settle();
    cluster.compact(1);
    cluster.propose_and_settle(1, "y");
    // The pipelined messages to node 3 are lost.
    cluster.node_mut(1).report_unreachable(id(3));
    cluster
}

fn members() -> ConfState {
    conf_state(&[1, 2, 3], &[])
}

fn count_snapshots(cluster: &Cluster) -> usize {
    cluster.sent.iter().filter(|message| is_snapshot(message)).count()
}

// -- the leader

#[test]
fn a_lagging_follower_gets_a_snapshot_and_then_entries() {
    let mut cluster = compacted();
    cluster.heal();
    cluster.rounds(3);
    assert_eq!(count_snapshots(&cluster), 1);
    assert_eq!(cluster.applied(3), ["x", "x", "x", "x", "x", "y"]);
    assert_eq!(cluster.node(3).storage().first_index().unwrap(), index(7));
    assert_eq!(cluster.peer(1, 3).state, PeerState::Replicate);
    cluster.propose_and_settle(1, "z");
    assert_eq!(cluster.commit(3), 8);
}

#[test]
fn no_snapshot_is_sent_if_the_log_has_the_next_entry() {
    let mut cluster = Cluster::elected(3, figure_2);
    cluster.propose_and_settle(1, "x");
    cluster.isolate(3);
    cluster.compact(1);
    cluster.propose_and_settle(1, "y");
    cluster.heal();
    cluster.rounds(3);
    assert_eq!((count_snapshots(&cluster), cluster.commit(3)), (0, 3));
}

#[test]
fn no_snapshot_is_sent_to_an_inactive_peer() {
    let mut cluster = compacted_with_check_quorum();
    cluster.sent.clear();
    cluster.propose_and_settle(1, "z");
    assert_eq!(count_snapshots(&cluster), 0, "the peer is inactive");
}

/// Like `compacted`, but node 3 has been inactive for longer than an election timeout.
fn compacted_with_check_quorum() -> Cluster {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.isolate(3);
    cluster.propose(1, "x").unwrap();
    cluster.rounds(25);
    cluster.compact(1);
    cluster.node_mut(1).report_unreachable(id(3));
    assert!(!cluster.peer(1, 3).recently_active);
    cluster
}

#[test]
fn an_unavailable_snapshot_is_requested_again() {
    let mut cluster = compacted();
    let storage = cluster.node_mut(1).storage_mut();
    let made = storage.snapshot(index(0), id(3)).unwrap();
    storage.set_snapshot(Default::default());
    cluster.heal();
    cluster.rounds(3);
    assert_eq!((count_snapshots(&cluster), cluster.peer(1, 3).state), (0, PeerState::Probe));
    assert!(cluster.status(1).counters.storage_failures > 0, "the failure is counted");
    cluster.node_mut(1).storage_mut().set_snapshot(made);
    cluster.rounds(2);
    assert_eq!((count_snapshots(&cluster), cluster.commit(3)), (1, 7));
}

#[test]
fn an_invalid_snapshot_from_the_storage_is_not_sent() {
    let mut cluster = compacted();
    let storage = cluster.node_mut(1).storage_mut();
    let made = storage.snapshot(index(0), id(3)).unwrap();
    let mut term_too_high = made.clone();
    term_too_high.metadata.term = term(9);
    let mut without_voters = made.clone();
    without_voters.metadata.conf_state = conf_state(&[], &[4]);
    let mut out_of_range = made;
    out_of_range.metadata.index = index(u64::MAX);
    cluster.heal();
    for invalid in [term_too_high, without_voters, out_of_range] {
        cluster.node_mut(1).storage_mut().set_snapshot(invalid);
        cluster.rounds(2);
        assert_eq!((count_snapshots(&cluster), cluster.peer(1, 3).state), (0, PeerState::Probe));
    }
}

#[test]
fn only_heartbeats_are_sent_while_a_snapshot_is_in_flight() {
    let mut cluster = compacted();
    cluster.heal();
    cluster.lose_if(is_snapshot);
    cluster.rounds(2);
    assert_eq!(cluster.peer(1, 3).state, PeerState::Snapshot { pending: index(6) });
    cluster.sent.clear();
    cluster.propose(1, "z").unwrap();
    cluster.rounds(30);
    assert!(!cluster.sent.iter().any(|m| m.to == id(3) && (is_append(m) || is_snapshot(m))));
    assert!(cluster.sent.iter().any(|m| m.to == id(3) && is_heartbeat(m)), "heartbeats are still sent");
}

#[test]
fn after_a_failed_transfer_another_snapshot_is_sent() {
    let mut cluster = compacted();
    cluster.heal();
    cluster.lose_if(is_snapshot);
    cluster.rounds(2);
    cluster.node_mut(1).report_snapshot(id(3), SnapshotStatus::Failed);
    let known = cluster.peer(1, 3);
    assert_eq!(
        (known.state, known.next_index),
        (PeerState::Probe, index(2)),
        "the leader doesn't count on the snapshot"
    );
    assert!(known.paused, "until the peer replies");
    cluster.heal();
    cluster.rounds(3);
    assert_eq!((count_snapshots(&cluster), cluster.commit(3)), (2, 7));
}

#[test]
fn after_a_finished_transfer_the_leader_probes_after_the_snapshot() {
    let mut cluster = compacted();
    cluster.heal();
    cluster.lose_if(|message| is_append_reply(message) && message.from == id(3));
    cluster.rounds(2);
    assert_eq!(cluster.peer(1, 3).state, PeerState::Snapshot { pending: index(6) });
    cluster.node_mut(1).report_snapshot(id(3), SnapshotStatus::Finished);
    let known = cluster.peer(1, 3);
    assert_eq!((known.state, known.next_index, known.paused), (PeerState::Probe, index(7), true));
    assert_eq!(known.match_index, index(1), "only an acknowledgement changes the match index");
    cluster.heal();
    cluster.rounds(3);
    assert_eq!((count_snapshots(&cluster), cluster.commit(3)), (1, 7), "the snapshot isn't sent again");
}

#[test]
fn an_acknowledgement_up_to_the_snapshot_ends_the_wait() {
    let mut cluster = compacted();
    cluster.heal();
    cluster.lose_if(is_snapshot);
    cluster.rounds(2);
    // The application brings node 3 up to date by other means. Index 4 isn't enough, index 6 is.
    let by_hand =
        |last| (2..=last).map(|i| raft_core::Entry::normal(term(1), index(i), "x".into())).collect();
    cluster.step(message(1, 3, 1, append(at(1, 1), by_hand(4), 0))).unwrap();
    cluster.settle();
    assert_eq!(cluster.peer(1, 3).match_index, index(4));
    assert_eq!(cluster.peer(1, 3).state, PeerState::Snapshot { pending: index(6) });
    cluster.step(message(1, 3, 1, append(at(1, 1), by_hand(6), 0))).unwrap();
    cluster.settle();
    assert_eq!(cluster.peer(1, 3).state, PeerState::Replicate);
    assert_eq!(cluster.commit(3), 7);
}

#[test]
fn an_acknowledgement_up_to_the_start_of_the_log_ends_the_wait() {
    let mut cluster = compacted();
    // The snapshot covers index 7, but the log still has that entry. So index 6 is enough.
    let newer = snapshot(at(1, 7), members());
    cluster.node_mut(1).storage_mut().set_snapshot(newer);
    cluster.heal();
    cluster.lose_if(is_snapshot);
    cluster.rounds(2);
    assert_eq!(cluster.peer(1, 3).state, PeerState::Snapshot { pending: index(7) });
    let by_hand = (2..=6).map(|i| raft_core::Entry::normal(term(1), index(i), "x".into())).collect();
    cluster.step(message(1, 3, 1, append(at(1, 1), by_hand, 0))).unwrap();
    cluster.settle();
    assert_eq!(cluster.peer(1, 3).state, PeerState::Replicate);
    assert_eq!(cluster.commit(3), 7);
}

// -- the follower

#[test]
fn a_snapshot_is_acknowledged_once_it_is_durable() {
    let mut cluster = follower(&[1, 1], 1, 3);
    cluster.set_disk(1, Disk::Held);
    cluster.step(message(2, 1, 3, install(snapshot(at(2, 7), members())))).unwrap();
    let status = cluster.status(1);
    assert_eq!((status.commit, status.last, status.applied), (index(7), index(7), index(1)));
    assert_eq!(cluster.take_all(), [], "no reply before the snapshot is durable");
    cluster.persist_all(1);
    assert_eq!(cluster.take_all(), [message(1, 2, 3, accepted(7))]);
    assert_eq!((cluster.status(1).applied, cluster.slot(1).applied.len()), (index(7), 7));
    assert_eq!(cluster.log_terms(1), [0_u64; 0]);
}

#[test]
fn an_old_or_repeated_snapshot_changes_nothing() {
    let mut cluster = follower(&[1, 1, 1, 1], 3, 3);
    for old in [at(1, 1), at(1, 2), at(1, 3), at(3, 3), at(2, 2)] {
        cluster.step(message(2, 1, 3, install(snapshot(old, conf_state(&[1], &[]))))).unwrap();
        assert_eq!(cluster.take_all(), [message(1, 2, 3, accepted(3))], "the reply has the commit index");
        assert_eq!((cluster.commit(1), cluster.log_terms(1)), (3, vec![1, 1, 1, 1]));
        assert_eq!(cluster.status(1).conf_state, members());
    }
    let new = message(2, 1, 3, install(snapshot(at(2, 9), members())));
    cluster.step(new.clone()).unwrap();
    cluster.step(message(2, 1, 3, append(at(2, 9), entries(10, &[3]), 10))).unwrap();
    cluster.step(new).unwrap();
    assert_eq!((cluster.last(1), cluster.commit(1), cluster.log_terms(1)), (10, 10, vec![3]));
}

#[test]
fn a_snapshot_that_matches_the_log_only_advances_the_commit_index() {
    let mut cluster = follower(&[1, 1, 2, 2], 1, 3);
    cluster.step(message(2, 1, 3, install(snapshot(at(2, 3), conf_state(&[1, 2], &[3]))))).unwrap();
    assert_eq!(cluster.take_all(), [message(1, 2, 3, accepted(3))]);
    assert_eq!((cluster.log_terms(1), cluster.commit(1)), (vec![1, 1, 2, 2], 3), "later entries stay");
    assert_eq!(cluster.applied(1), ["1/1", "1/2", "2/3"], "the entries are applied one by one");
    assert_eq!(
        cluster.status(1).conf_state,
        members(),
        "the configuration comes from the entries, not from the snapshot"
    );
}

#[test]
fn a_log_that_conflicts_with_a_snapshot_is_discarded() {
    for tail in [vec![1, 1, 1, 1, 1], vec![1, 1, 1]] {
        let mut cluster = follower(&tail, 1, 3);
        cluster.step(message(2, 1, 3, install(snapshot(at(2, 3), members())))).unwrap();
        assert_eq!((cluster.last(1), cluster.commit(1), cluster.log_terms(1)), (3, 3, vec![]));
        // Its votes now depend on the snapshot's position.
        cluster.take_all();
        cluster.step(message(3, 1, 4, request_vote(at(1, 5)))).unwrap();
        cluster.step(message(3, 1, 5, request_vote(at(2, 3)))).unwrap();
        assert_eq!(
            cluster.take_all(),
            [message(1, 3, 4, refused_with_commit(at(2, 3))), message(1, 3, 5, granted())]
        );
    }
}

#[test]
fn a_snapshot_replaces_the_configuration() {
    let mut cluster = follower(&[], 0, 3);
    let joint = ConfState {
        voters: ids(&[1, 4]),
        voters_outgoing: ids(&[1, 5]),
        learners: ids(&[6]),
        learners_next: ids(&[5]),
        auto_leave: true,
    };
    cluster.step(message(2, 1, 3, install(snapshot(at(2, 9), joint.clone())))).unwrap();
    assert_eq!(cluster.status(1).conf_state, joint, "nothing of the old configuration is left");
    cluster.campaign(1);
    let asked: Vec<u64> = cluster.take_if(is_vote_request).iter().map(|message| message.to.get()).collect();
    assert_eq!(asked, [4, 5]);
    // Both halves must agree (thesis §4.3).
    cluster.step(message(4, 1, 4, granted())).unwrap();
    assert_eq!(cluster.role(1), RoleKind::Candidate);
    cluster.step(message(5, 1, 4, granted())).unwrap();
    assert_eq!(cluster.role(1), RoleKind::Leader);
    cluster.crash_and_restart(1);
    assert_eq!(cluster.status(1).conf_state, joint, "the configuration is stored with the snapshot");
}

#[test]
fn a_snapshot_without_this_node_changes_nothing() {
    let mut cluster = follower(&[1], 1, 3);
    cluster.step(message(2, 1, 3, install(snapshot(at(2, 9), conf_state(&[2, 3], &[4]))))).unwrap();
    assert_eq!(cluster.take_all(), [message(1, 2, 3, accepted(1))]);
    assert_eq!((cluster.last(1), cluster.status(1).conf_state), (1, members()));
    for includes_it in
        [conf_state(&[2, 3], &[1]), ConfState { voters_outgoing: ids(&[1]), ..conf_state(&[2], &[]) }]
    {
        let mut cluster = follower(&[1], 1, 3);
        cluster.step(message(2, 1, 3, install(snapshot(at(2, 9), includes_it)))).unwrap();
        assert_eq!(cluster.last(1), 9, "learners and outgoing voters are members");
    }
}

#[test]
fn entries_after_a_pending_snapshot_are_applied_after_it() {
    for configure in [figure_2, asynchronous] {
        let disk = disk_with(&[1, 2, 3], &[1], 1);
        let mut cluster = Cluster::from_disks([(1, disk)], configure);
        cluster.set_disk(1, Disk::Held);
        cluster.step(message(2, 1, 3, install(snapshot(at(2, 5), members())))).unwrap();
        cluster.step(message(2, 1, 3, append(at(2, 5), entries(6, &[2, 3]), 7))).unwrap();
        assert_eq!((cluster.last(1), cluster.commit(1)), (7, 7));
        assert!(cluster.slot(1).applied.len() <= 1, "entries aren't applied before the snapshot is restored");
        cluster.persist_all(1);
        assert_eq!((cluster.status(1).applied, cluster.slot(1).applied.len()), (index(7), 7));
        assert_eq!(cluster.log_terms(1), [2, 3]);
    }
}

#[test]
fn a_ready_may_have_a_snapshot_and_entries() {
    let disk = disk_with(&[1, 2, 3], &[1, 1, 1], 1);
    let mut cluster = Cluster::from_disks([(1, disk)], figure_2);
    let node = cluster.node_mut(1);
    node.step(message(2, 1, 3, install(snapshot(at(2, 2), members())))).unwrap();
    node.step(message(2, 1, 3, append(at(2, 2), entries(3, &[3]), 3))).unwrap();
    let ready = node.ready();
    assert!(ready.must_sync && ready.snapshot.is_some());
    assert_eq!(ready.entries, entries(3, &[3]).to_vec());
    assert!(ready.committed_entries.is_empty(), "the snapshot must be restored first");
    assert_eq!(ready.persisted_messages.len(), 2);
    node.storage_mut().persist(&ready).unwrap();
    node.advance(ready).unwrap();
    assert_eq!(node.applied_index(), index(2));
    let ready = node.ready();
    assert_eq!(ready.committed_entries, entries(3, &[3]).to_vec());
}

#[test]
fn a_snapshot_is_handed_out_once_with_its_data() {
    let mut cluster = follower(&[], 0, 3);
    let mut state = snapshot(at(1, 5), members());
    state.data = Bytes::from_static(b"state");
    let node = cluster.node_mut(1);
    node.step(message(2, 1, 3, install(state.clone()))).unwrap();
    let ready = node.ready();
    assert_eq!(ready.snapshot, Some(state));
    assert!(!node.has_ready(), "the snapshot isn't handed out again");
    node.storage_mut().persist(&ready).unwrap();
    node.advance(ready).unwrap();
    assert!(!node.has_ready());
}

/// The node doesn't remember where the last membership change was. An older snapshot could lack the member
/// that needs it.
#[test]
fn after_a_restart_no_snapshot_older_than_the_applied_index_is_sent() {
    let mut disk = disk_with(&[1], &[1; 5], 5);
    disk.set_snapshot(snapshot(at(1, 3), conf_state(&[1], &[])));
    disk.compact(index(3)).unwrap();
    disk.set_initial_members(conf_state(&[1], &[2]));
    let mut node =
        RawNode::builder(Config::new(id(1), 0)).applied(state_on(&disk, index(5))).start(disk).unwrap();
    let (mut messages, mut needed) = (Vec::new(), None);
    node.campaign().unwrap();
    for answer in [None, Some(rejected(5, at(0, 0)))] {
        if let Some(answer) = answer {
            node.step(message(2, 1, 2, answer)).unwrap();
        }
        while node.has_ready() {
            let ready = node.ready();
            node.storage_mut().persist(&ready).unwrap();
            messages.extend(ready.messages.iter().cloned());
            needed = needed.or(ready.snapshot_needed);
            node.advance(ready).unwrap();
        }
    }
    assert_eq!(needed, Some(index(5)));
    assert!(!messages.iter().any(is_snapshot));
}
