//! Votes, acceptances and replies of voters that lost their disks. They count only beside those of voters
//! with full standing (§5.4.1).

use raft_core::{
    Body, ConfChangeKind, MemoryStorage, ReadMode, RoleKind, Standing, TransferError, WhyNotCommitted,
    WhyReadWaits,
};

use crate::cluster::{Cluster, Disk, figure_2};
use crate::helpers::*;
use crate::setups::{founder, grow_to_five};

/// Nodes 1 and 2 are a minority of five, but the majority of the three founders. Node 3 doesn't know yet that
/// the cluster has grown.
#[test]
fn two_wiped_nodes_elect_no_leader_that_missed_the_growth() {
    let joining = (4..=5).map(|n| (n, MemoryStorage::joining()));
    for again in [MemoryStorage::joining(), founder(&[1, 2, 3])] {
        let disks = (1..=3).map(|n| (n, founder(&[1, 2, 3]))).chain(joining.clone());
        let mut cluster = Cluster::from_disks(disks, |_| {});
        cluster.elect(1);
        cluster.rounds(3);
        cluster.isolate(3);
        grow_to_five(&mut cluster);
        cluster.propose(1, "x").unwrap();
        cluster.rounds(3);
        assert_eq!(cluster.applied(4), ["x"]);

        cluster.crash(4);
        cluster.crash(5);
        cluster.wipe(1, again.clone());
        cluster.wipe(2, again);
        cluster.heal();
        cluster.rounds(100);
        assert_eq!(cluster.leader(), None, "only nodes 4 and 5 have the write");
        cluster.restart(4);
        cluster.restart(5);
        cluster.rounds(100);
        let leader = cluster.leader().expect("nodes 3, 4 and 5 remember everything");
        cluster.compact(leader);
        cluster.rounds(10);
        assert_eq!(cluster.applied(leader), ["x"]);
    }
}

/// Every quorum includes a majority of each half, so it includes nodes 1 and 3. But neither of them is a
/// quorum with its wiped neighbour, or both would win the same term.
#[test]
fn a_provisional_vote_completes_only_a_quorum_of_both_halves() {
    let disk = MemoryStorage::with_conf_state(joint(&[3, 4], &[1, 2]));
    let mut cluster = Cluster::from_disks((1..=4).map(|n| (n, disk.clone())), figure_2);
    cluster.elect(1);
    cluster.rounds(3);
    for n in [2, 4] {
        cluster.wipe(n, disk.clone());
    }
    for (a, b) in [(1, 3), (1, 4), (2, 3), (2, 4)] {
        cluster.cut_link(a, b);
    }
    cluster.crash_and_restart(1);
    for _ in 0..100 {
        cluster.round();
        assert_eq!(cluster.leader(), None);
    }
}

/// Node 1 doesn't know yet that node 3 was added. Node 2 has lost its disk, so it would consent to anything.
#[test]
fn the_consent_of_replaced_voters_elects_no_leader() {
    let disks = [(1, founder(&[1, 2])), (2, founder(&[1, 2])), (3, MemoryStorage::joining())];
    let mut cluster = Cluster::from_disks(disks, |_| {});
    cluster.elect(2);
    cluster.rounds(3);
    cluster.change_and_settle(2, change(&[(ConfChangeKind::AddLearner, 3)]));
    cluster.compact(2);
    cluster.rounds(5);
    assert_eq!(cluster.status(3).standing, Standing::Full);
    cluster.propose_change(2, change(&[(ConfChangeKind::AddVoter, 3)]));
    cluster.deliver_if(|message| message.to == id(1));
    cluster.deliver_if(|message| message.to == id(2));
    cluster.isolate(1);
    cluster.rounds(2);
    cluster.propose_and_settle(2, "x");
    assert_eq!(
        (cluster.applied(2), cluster.conf_state(1)),
        (vec!["x".to_owned()], conf_state(&[1, 2], &[3]))
    );

    cluster.crash(3);
    cluster.wipe(2, MemoryStorage::joining());
    cluster.heal();
    cluster.rounds(100);
    assert_eq!(cluster.leader(), None, "only node 3 has the write");
    cluster.restart(3);
    cluster.elect_among(&[3]);
    cluster.rounds(10);
    assert_eq!(cluster.applied(1), ["x"]);
}

/// Nodes 1 and 3 commit "a" without node 2, and node 1 compacts it. Node 3 deposes node 1 with the vote of
/// node 2, and commits "x" with it. Then node 2 loses its disk, and only node 1 reaches it, which still leads
/// term 1.
fn with_deposed_leader_and_wiped_voter() -> Cluster {
    let mut cluster = Cluster::elected(3, figure_2);
    cluster.rounds(2);
    cluster.cut_link(1, 2);
    cluster.propose_and_settle(1, "a");
    cluster.node_mut(1).report_unreachable(id(2));
    cluster.compact(1);
    cluster.isolate(1);
    cluster.elect(3);
    cluster.propose_and_settle(3, "x");
    assert_eq!(cluster.applied(3), ["a", "x"]);
    cluster.crash(2);
    cluster.replace_disk(2, MemoryStorage::joining());
    cluster.rounds(20);
    cluster.restart(2);
    cluster.heal();
    cluster.cut_link(1, 3);
    cluster.cut_link(2, 3);
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Leader, 1));
    cluster
}

/// The wiped node accepts a snapshot, but its reply is lost. So the leader still remembers its earlier
/// promises.
#[test]
fn a_heartbeat_reply_of_a_wiped_node_confirms_no_deposed_leader() {
    let mut cluster = with_deposed_leader_and_wiped_voter();
    cluster.propose(1, "y").unwrap();
    cluster.deliver_if(|message| message.to == id(2));
    let replies = cluster.take_if(|message| matches!(message.body, Body::AppendEntriesReply(_)));
    assert_eq!(replies.len(), 1);
    cluster.rounds(10);
    assert_ne!(cluster.status(2).standing, Standing::Full);
    assert_eq!(cluster.applied(1), ["a"], "node 3 has committed another write");
}

/// Neither reply shows that the wiped node remembers its promises: it sent one before it lost its disk, and
/// the other answers a message of an earlier term.
#[test]
fn a_late_reply_of_a_wiped_node_does_not_commit() {
    for late in [accepted(1), accepted(0)] {
        let mut cluster = with_deposed_leader_and_wiped_voter();
        cluster.propose_and_settle(1, "y");
        assert_eq!(cluster.peer(1, 2).match_index, cluster.status(1).last);
        cluster.step(message(2, 1, 1, late)).unwrap();
        cluster.rounds(3);
        assert_eq!(cluster.applied(1), ["a"], "node 3 has committed another write");
    }
}

/// Node 5 leads five voters. It appends the removal of node 3 and a write, and commits both with the votes of
/// nodes 2 and 3, because it hasn't applied the removal yet. Nodes 1 and 4 have only the removal. Then node 2
/// loses its disk. Its consent isn't enough for node 1, although half of the present voters have full
/// standing.
#[test]
fn a_write_survives_that_was_committed_by_the_voters_before_a_change() {
    let mut cluster = Cluster::plain(5);
    cluster.elect(5);
    cluster.rounds(2);
    cluster.propose_change(5, change(&[(ConfChangeKind::Remove, 3)]));
    cluster.deliver_if(is_append);
    cluster.take_if(is_append_reply);
    cluster.propose(5, "x").unwrap();
    cluster.settle_without(|message| is_append(message) && [id(1), id(4)].contains(&message.to));
    assert_eq!(cluster.applied(5), ["x"]);
    cluster.rounds(1);
    cluster.isolate(5);
    cluster.isolate(3);
    cluster.wipe(2, founder(&[1, 2, 3, 4, 5]));
    cluster.rounds(60);
    assert!([1, 2, 4].iter().all(|n| cluster.role(*n) != RoleKind::Leader));
    cluster.heal();
    cluster.rounds(60);
    assert_eq!(cluster.applied(1), ["x"]);
}

/// The wiped node answers a heartbeat while it still writes the snapshot to disk.
#[test]
fn a_wiped_node_with_a_slow_disk_confirms_no_stale_read() {
    let mut cluster = with_deposed_leader_and_wiped_voter();
    cluster.set_disk(2, Disk::Held);
    cluster.propose(1, "y").unwrap();
    cluster.deliver_if(|message| message.to == id(2));
    cluster.read(1, "stale", ReadMode::Quorum).unwrap();
    cluster.settle();
    assert_eq!(cluster.slot(1).reads, [], "node 3 has committed x");
}

/// The wiped node 2 has the whole log, but it can't catch up while node 3 is down: together with the leader
/// it is half of the voters that may have elected another one.
fn with_voter_that_cannot_catch_up() -> Cluster {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.rounds(3);
    cluster.crash(3);
    cluster.wipe(2, founder(&[1, 2, 3]));
    cluster.rounds(15);
    assert_eq!(cluster.status(2).standing, Standing::CatchingUp);
    assert_eq!(cluster.peer(1, 2).match_index, cluster.status(1).last);
    cluster
}

#[test]
fn the_reason_for_waiting_names_the_voter_that_catches_up() {
    let mut cluster = with_voter_that_cannot_catch_up();
    cluster.read(1, "r", ReadMode::Quorum).unwrap();
    cluster.propose(1, "x").unwrap();
    cluster.rounds(2);
    let (full, catching_up, silent) = (ids(&[1]), ids(&[2]), ids(&[3]));
    let why = cluster.node(1).inspect().why_read_waits(b"r").unwrap();
    let condition = "which counts once it has caught up; no answer from [3]: start all voters";
    assert_eq!(why.to_string(), format!("heartbeats answered by [1], and by [2], {condition}"));
    let expected = WhyReadWaits::VotersCatchingUp {
        answered: full.clone(),
        catching_up: catching_up.clone(),
        silent: silent.clone(),
    };
    assert_eq!(why, expected);
    let last = cluster.status(1).last;
    let why = cluster.node(1).inspect().why_not_committed(last).unwrap();
    assert_eq!(why, WhyNotCommitted::VotersCatchingUp { have: full, catching_up, lack: silent });
    assert_eq!(why.to_string(), format!("durable on [1], and on [2], {condition}"));
    cluster.restart(3);
    cluster.rounds(10);
    assert_eq!(
        (cluster.node(1).inspect().why_read_waits(b"r"), cluster.node(1).inspect().why_not_committed(last)),
        (None, None)
    );
}

#[test]
fn a_candidate_says_that_a_provisional_vote_is_not_enough() {
    let mut cluster = with_voter_that_cannot_catch_up();
    cluster.crash(1);
    cluster.rounds(30);
    cluster.restart(1);
    cluster.node_mut(1).campaign().unwrap();
    cluster.settle();
    assert_eq!(
        cluster.node(1).inspect().why_not_leader().unwrap().to_string(),
        "this node is asking for pre-votes: granted by [1], provisionally by [2] (can't replace a missing vote), \
         refused by [], no answer from [3]"
    );
}

/// Node 3 stops before the first entry is committed. Node 2 restarts before it has that entry, so it can't
/// know whether it lost its disk.
#[test]
fn a_new_cluster_names_the_founder_that_it_needs() {
    let mut cluster = Cluster::from_disks((1..=3).map(|n| (n, founder(&[1, 2, 3]))), |_| {});
    cluster.restart_as_new_cluster();
    cluster.campaign(1);
    while cluster.role(1) != RoleKind::Leader {
        assert!(cluster.deliver_next());
    }
    cluster.crash(3);
    cluster.crash_and_restart(2);
    cluster.rounds(5);
    let waits =
        WhyNotCommitted::VotersCatchingUp { have: ids(&[1]), catching_up: ids(&[2]), lack: ids(&[3]) };
    assert_eq!(cluster.node(1).inspect().why_not_committed(index(1)), Some(waits));
    cluster.restart(3);
    cluster.rounds(10);
    assert_eq!(cluster.node(1).inspect().why_not_committed(index(1)), None);
}

/// The node would refuse to campaign, and the leader would have given up its lease for the rest of its term.
#[test]
fn leadership_is_not_transferred_to_a_voter_that_catches_up() {
    let mut cluster = with_voter_that_cannot_catch_up();
    assert_eq!(cluster.node_mut(1).transfer_leader_to_best(), Err(TransferError::NobodyFit));
    cluster.node_mut(1).transfer_leader(id(2)).unwrap();
    cluster.pump(1);
    cluster.rounds(1);
    assert!(!cluster.sent.iter().any(is_timeout_now));
    cluster.restart(3);
    cluster.rounds(30);
    cluster.node_mut(1).transfer_leader(id(2)).unwrap();
    cluster.pump(1);
    cluster.settle();
    assert_eq!(cluster.leader(), Some(2));
}

/// Three of five disks are lost, so no election can be won until an operator vouches for one of them.
#[test]
fn leadership_is_not_transferred_if_the_voters_could_not_elect_another_leader() {
    let mut cluster = Cluster::from_disks((1..=5).map(|n| (n, founder(&[1, 2, 3, 4, 5]))), |_| {});
    cluster.elect(1);
    cluster.rounds(3);
    (3..=5).for_each(|n| cluster.wipe(n, MemoryStorage::joining()));
    cluster.rounds(3);
    cluster.node_mut(1).transfer_leader(id(2)).unwrap();
    cluster.pump(1);
    cluster.rounds(3);
    assert!(!cluster.sent.iter().any(is_timeout_now));
    assert_eq!(cluster.leader(), Some(1));
}

/// An empty node replaces one of three voters in a joint step. Until it has caught up, the old voters can
/// still replace a lost leader.
#[test]
fn a_leader_lost_before_a_new_voter_caught_up_is_replaced() {
    let disks = (1..=3).map(|n| (n, founder(&[1, 2, 3]))).chain([(4, MemoryStorage::joining())]);
    let mut cluster = Cluster::from_disks(disks, |_| {});
    cluster.elect(1);
    cluster.rounds(3);
    cluster.isolate(4);
    let replace = change(&[(ConfChangeKind::Remove, 3), (ConfChangeKind::AddVoter, 4)]);
    cluster.change_and_settle(1, replace);
    cluster.rounds(3);
    cluster.crash(1);
    cluster.heal();
    let leader = cluster.elect_among(&[2, 3]);
    cluster.compact(leader);
    cluster.rounds(40);
    assert_eq!(cluster.conf_state(2), conf_state(&[1, 2, 4], &[]));
}

/// An empty fourth voter was added to three. All nodes restart, and one of the old voters stays away. The
/// other two know that they are a majority of the previous voters only if they apply the change again.
#[test]
fn the_previous_voters_elect_a_leader_if_they_are_known() {
    for compacts in [false, true] {
        let disks = (1..=3).map(|n| (n, founder(&[1, 2, 3]))).chain([(4, MemoryStorage::joining())]);
        let mut cluster = Cluster::from_disks(disks, |_| {});
        cluster.elect(1);
        cluster.isolate(4);
        cluster.change_and_settle(1, change(&[(ConfChangeKind::AddVoter, 4)]));
        cluster.propose(1, "x").unwrap();
        cluster.rounds(2);
        if compacts {
            (1..=3).for_each(|n| cluster.compact(n));
        }
        (1..=4).for_each(|n| cluster.crash(n));
        cluster.heal();
        [1, 2].into_iter().for_each(|n| cluster.restart(n));
        cluster.restart(4);
        cluster.rounds(60);
        assert_eq!(cluster.leader().is_none(), compacts);
        cluster.restart(3);
        cluster.elect_among(&[1, 2, 3]);
    }
}

/// Node 1 saw the cluster grow from three voters to four. It learns only from a snapshot that a fifth came
/// and went. Nodes 1 and 2 are a majority of the three, but not of the five.
#[test]
fn a_snapshot_replaces_what_a_node_knew_of_the_former_voters() {
    let disks = (1..=5).map(|n| (n, founder(&[1, 2, 3])));
    let mut cluster = Cluster::from_disks(disks, |_| {});
    cluster.elect(3);
    cluster.change_and_settle(3, change(&[(ConfChangeKind::AddVoter, 4)]));
    cluster.rounds(2);
    cluster.isolate(1);
    for kind in [ConfChangeKind::AddVoter, ConfChangeKind::Remove] {
        cluster.change_and_settle(3, change(&[(kind, 5)]));
        cluster.rounds(2);
    }
    cluster.crash(5);
    cluster.compact(3);
    cluster.heal();
    cluster.rounds(3);
    assert_eq!(cluster.last(1), cluster.last(3));
    cluster.crash(3);
    cluster.wipe(4, MemoryStorage::joining());
    cluster.rounds(100);
    assert_eq!(cluster.leader(), None);
}
