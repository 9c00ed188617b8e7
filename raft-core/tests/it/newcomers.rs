//! Nodes with an empty disk: they join a cluster, have lost their data, or start a new cluster (thesis §4.1,
//! §4.4). Elections rely on the memory of every voter (§5.4.1), and these nodes have none.

use raft_core::{
    Body, ConfChangeKind, ConfChangeProposal, ConfChangeRefusal, ConfChangeV2, ConfState, MemoryStorage,
    ReadMode, RoleKind, Standing,
};

use crate::cluster::{Cluster, Disk, asynchronous, figure_2};
use crate::helpers::*;
use crate::setups::{founder, grow_to_five};

/// Node 1 leads a new cluster of three voters, which has just added node 4. Node 4 has replicated the log,
/// which lacks the first configuration.
fn with_joining_node() -> Cluster {
    let founders = (1..=3).map(|n| (n, founder(&[1, 2, 3])));
    let mut cluster = Cluster::from_disks(founders.chain([(4, MemoryStorage::joining())]), |_| {});
    cluster.elect(1);
    cluster.rounds(3);
    cluster.propose_change(1, change(&[(ConfChangeKind::AddVoter, 4)]));
    cluster.rounds(3);
    cluster
}

/// Nodes 1 and 3 commit a write that node 2 lacks. Then node 3 restarts with an empty disk.
#[test]
fn a_wiped_voter_does_not_elect_a_leader_without_a_committed_write() {
    for configure in [figure_2 as fn(&mut raft_core::Config), |_| {}] {
        let mut cluster = Cluster::elected(3, configure);
        cluster.rounds(3);
        cluster.crash(2);
        cluster.propose_and_settle(1, "x");
        assert_eq!(cluster.applied(1), ["x"]);
        cluster.crash(1);
        cluster.crash(3);
        cluster.replace_disk(3, founder(&[1, 2, 3]));
        cluster.restart(2);
        cluster.restart(3);
        cluster.rounds(100);
        assert_eq!(cluster.leader(), None, "only node 1 has the write");

        cluster.restart(1);
        cluster.elect_among(&[1]);
        cluster.rounds(5);
        for n in [1, 2, 3] {
            assert_eq!(cluster.applied(n), ["x"], "node {n}");
        }
        // The wiped node has full standing again, so the cluster tolerates another failure.
        cluster.crash(1);
        cluster.elect_among(&[2, 3]);
    }
}

/// Node 1 founded the cluster alone. It is removed, wiped and added again. While it replays the log, its
/// configuration is `{1}` for a moment, and just then it loses contact with the leader.
#[test]
fn a_node_that_replays_its_log_does_not_use_an_old_configuration() {
    let one_entry_a_message = |config: &mut raft_core::Config| config.max_message_bytes = 0;
    let disks = [(1, founder(&[1])), (2, founder(&[1])), (3, founder(&[1]))];
    let mut cluster = Cluster::from_disks(disks, one_entry_a_message);
    cluster.elect(1);
    cluster.propose_all(1, &["a", "b"]);
    cluster.settle();
    for n in [2, 3] {
        cluster.change_and_settle(1, change(&[(ConfChangeKind::AddVoter, n)]));
        cluster.rounds(3);
    }
    cluster.node_mut(1).transfer_leader(id(2)).unwrap();
    cluster.settle();
    cluster.rounds(2);
    assert_eq!(cluster.leader(), Some(2));
    cluster.change_and_settle(2, change(&[(ConfChangeKind::Remove, 1)]));
    cluster.crash(1);
    cluster.replace_disk(1, founder(&[1]));
    cluster.change_and_settle(2, change(&[(ConfChangeKind::AddVoter, 1)]));
    cluster.restart(1);
    while cluster.last(1) < 3 {
        if !cluster.deliver_next() {
            cluster.tick(2);
        }
    }
    cluster.isolate(1);
    cluster.ticks(1, 100);
    assert_ne!(cluster.role(1), RoleKind::Leader, "node 1 elected itself in {:?}", cluster.conf_state(1));
    cluster.heal();
    cluster.rounds(30);
    assert_eq!(cluster.conf_state(1), cluster.conf_state(2));
    cluster.crash(2);
    cluster.elect_among(&[1, 3]);
}

/// The first configuration of most clusters isn't in the log.
#[test]
fn a_joining_node_gets_the_first_configuration_and_does_not_elect_itself() {
    let mut cluster = with_joining_node();
    assert!(cluster.status(4).snapshot_wanted.is_some());
    cluster.node_mut(4).cancel_snapshot_request();
    cluster.pump(4);
    assert_eq!(cluster.slot(4).applied.len(), 0, "the caller can't cancel the node's own request");
    cluster.isolate(4);
    cluster.ticks(4, 100);
    assert_ne!(cluster.role(4), RoleKind::Leader, "of {:?}", cluster.conf_state(4));
    cluster.heal();
    for _ in 0..30 {
        cluster.round();
        if let Some(leader) = cluster.leader() {
            cluster.compact_if_new(leader);
        }
    }
    assert_eq!(cluster.conf_state(4), conf_state(&[1, 2, 3, 4], &[]));
}

/// The node crashes before the snapshot arrives.
#[test]
fn a_joining_node_still_lacks_the_first_configuration_after_a_restart() {
    let mut cluster = with_joining_node();
    assert!(cluster.commit(4) > 0);
    cluster.crash_and_restart(4);
    cluster.isolate(4);
    cluster.ticks(4, 100);
    assert_eq!(cluster.conf_state(4), conf_state(&[], &[]));
    assert_ne!(cluster.role(4), RoleKind::Leader);
}

/// Only the followers have its first entry.
#[test]
fn a_new_cluster_elects_again_if_its_first_leader_lost_its_first_entry() {
    let mut cluster = Cluster::with(3, |config| {
        figure_2(config);
        asynchronous(config);
    });
    cluster.restart_as_new_cluster();
    cluster.campaign(1);
    cluster.deliver_if(|message| message.to != id(1));
    cluster.set_disk(1, Disk::Held);
    cluster.settle();
    assert_eq!((cluster.last(1), cluster.last(2)), (1, 1));
    cluster.restart_with_working_disk(1);
    cluster.elect_among(&[1, 2, 3]);
}

/// Returns a cluster that has just elected node 1, whose disk completes no more writes. These nodes start
/// empty, and the others are vouched for.
fn founded_with_a_stuck_disk(blank: &[u64]) -> Cluster {
    let mut cluster = Cluster::with(3, asynchronous);
    blank.iter().for_each(|n| cluster.wipe(*n, founder(&[1, 2, 3])));
    cluster.set_disk(1, Disk::Held);
    cluster.campaign(1);
    while cluster.leader().is_none() {
        assert!(cluster.persist_one(1) || cluster.deliver_next(), "node 1 wasn't elected");
    }
    cluster
}

/// The disk of the first leader was stuck until after its term. Only nodes 1 and 2 remember the first entry.
#[test]
fn the_first_leader_counts_once_its_first_entry_is_durable() {
    let mut cluster = founded_with_a_stuck_disk(&[1]);
    cluster.rounds(5);
    assert_eq!((cluster.status(1).standing, cluster.status(2).standing), (Standing::Blank, Standing::Full));
    for n in [2, 3] {
        cluster.crash(n);
    }
    cluster.rounds(30);
    assert_ne!(cluster.role(1), RoleKind::Leader);
    cluster.release_disk(1);
    cluster.replace_disk(3, founder(&[1, 2, 3]));
    for n in [2, 3] {
        cluster.restart(n);
    }
    cluster.elect_among(&[1, 2]);
}

/// The first write is acknowledged while other nodes may still be catching up, and just then the leader loses
/// its disk.
#[test]
fn the_first_write_survives_the_loss_of_the_first_leaders_disk() {
    let mut cluster = Cluster::plain(3);
    cluster.restart_as_new_cluster();
    cluster.elect(1);
    cluster.propose(1, "x").unwrap();
    while cluster.applied(1).is_empty() {
        if !cluster.deliver_next() {
            cluster.round();
        }
    }
    cluster.take_all();
    cluster.wipe(1, founder(&[1, 2, 3]));
    cluster.elect_among(&[1, 2, 3]);
    cluster.rounds(5);
    for n in [1, 2, 3] {
        assert_eq!(cluster.applied(n), ["x"], "node {n}");
    }
}

/// Node 1 leads term 1, loses its disk before any log has an entry, and campaigns in term 1 again. The voters
/// remember that they voted for it, but not whether it led.
#[test]
fn a_founder_that_lost_its_disk_does_not_lead_the_same_term_again() {
    let mut cluster = founded_with_a_stuck_disk(&[1, 2, 3]);
    assert_eq!(cluster.term(1), 1);
    cluster.crash(1);
    cluster.take_all();
    cluster.replace_disk(1, founder(&[1, 2, 3]));
    cluster.set_disk(1, Disk::Immediate);
    cluster.restart(1);
    cluster.node_mut(1).campaign().unwrap();
    cluster.settle();
    assert_eq!(cluster.leader(), None, "node 1 led term 1 before");
    cluster.elect_among(&[1, 2, 3]);
    assert_eq!(cluster.term(1), 2);
}

/// Node 2 leads term 1 with the votes of nodes 1 and 4. Node 3 has the vote of node 5. Its vote request to
/// node 1 arrives after node 1 was removed, wiped and added again.
#[test]
fn a_late_vote_request_to_a_wiped_voter_does_not_elect_a_second_leader() {
    for disk in [founder(&[1, 2, 3, 4, 5]), MemoryStorage::joining()] {
        let mut cluster = Cluster::plain(5);
        for candidate in [2, 3] {
            cluster.campaign(candidate);
        }
        let asks = |message: &raft_core::Message, from, to| message.from == id(from) && message.to == id(to);
        let late = cluster.take_if(|message| asks(message, 3, 1));
        cluster.deliver_if(|message| asks(message, 2, 1) || asks(message, 2, 4) || asks(message, 3, 5));
        cluster.take_if(is_vote_request);
        cluster.deliver_if(is_vote_reply);
        assert_eq!(cluster.leader(), Some(2));
        cluster.isolate(3);
        cluster.rounds(2);
        cluster.change_and_settle(2, change(&[(ConfChangeKind::Remove, 1)]));
        cluster.crash(1);
        cluster.replace_disk(1, disk);
        cluster.change_and_settle(2, change(&[(ConfChangeKind::AddVoter, 1)]));
        cluster.restart(1);
        cluster.heal();
        cluster.take_all();
        for message in late {
            cluster.deliver(message);
        }
        cluster.deliver_if(is_vote_reply);
        assert_ne!(cluster.role(3), RoleKind::Leader, "two leaders in term 1");
    }
}

#[test]
fn a_new_cluster_elects_a_leader_once_all_voters_run() {
    let mut cluster = Cluster::new(3);
    cluster.restart_as_new_cluster();
    cluster.elect(1);
    cluster.rounds(3);
    for n in [1, 2, 3] {
        assert_eq!(cluster.status(n).standing, Standing::Full, "node {n}");
    }
    // From now on the cluster tolerates the failure of a node, and remembers that across restarts.
    cluster.crash(1);
    cluster.crash_and_restart(2);
    cluster.elect_among(&[2, 3]);
}

#[test]
fn a_new_cluster_waits_for_a_missing_voter_unless_the_caller_vouches() {
    let mut cluster = Cluster::new(3);
    cluster.restart_as_new_cluster();
    cluster.crash(3);
    cluster.rounds(60);
    assert_eq!(cluster.leader(), None, "node 3 may have committed entries");
    assert_eq!(cluster.term(1), 0, "the pre-votes of two founders start no election");
    let why = cluster.node(1).inspect().why_not_leader().unwrap().to_string();
    assert!(why.contains("provisionally by") || why.contains("campaigns in"), "{why}");
    for n in [1, 2] {
        cluster.node_mut(n).vouch_for_storage();
    }
    cluster.elect_among(&[1, 2]);
}

/// Checks that the leader refuses the change because too many voters are catching up.
fn assert_voters_are_catching_up(cluster: &mut Cluster, leader: u64, change: &ConfChangeV2) {
    let answer = cluster.change(leader, change.clone()).unwrap();
    let reason = ConfChangeRefusal::VotersCatchingUp;
    assert!(matches!(answer, ConfChangeProposal::Refused { reason: refusal, .. } if refusal == reason));
}

/// No remaining node could campaign.
#[test]
fn the_last_voter_with_full_standing_cannot_be_removed() {
    let mut cluster = Cluster::from_disks([(1, founder(&[1])), (2, MemoryStorage::joining())], |_| {});
    cluster.elect(1);
    cluster.rounds(2);
    cluster.crash(2);
    cluster.change_and_settle(1, change(&[(ConfChangeKind::AddVoter, 2)]));
    let removal = change(&[(ConfChangeKind::Remove, 1)]);
    let is_refused = |cluster: &mut Cluster| {
        let answer = cluster.change(1, removal.clone());
        let reason = ConfChangeRefusal::VotersCatchingUp;
        matches!(answer, Ok(ConfChangeProposal::Refused { reason: refusal, .. }) if refusal == reason)
    };
    assert!(is_refused(&mut cluster));
    cluster.restart(2);
    cluster.rounds(5);
    assert_eq!(cluster.conf_state(2), conf_state(&[], &[]), "it needs a snapshot to learn the members");
    assert!(is_refused(&mut cluster));
    cluster.compact(1);
    cluster.rounds(5);
    assert_eq!(cluster.status(2).standing, Standing::Full);
    cluster.change_and_settle(1, removal);
    cluster.elect_among(&[2]);
}

/// Without node 1, only node 2 would remember anything, and node 3 has a vote, too.
#[test]
fn no_voter_is_removed_while_those_that_stay_could_not_elect_a_leader() {
    let disks = [(1, founder(&[1, 2])), (2, founder(&[1, 2])), (3, MemoryStorage::joining())];
    let mut cluster = Cluster::from_disks(disks, |_| {});
    cluster.elect(2);
    cluster.rounds(3);
    cluster.crash(3);
    cluster.change_and_settle(2, change(&[(ConfChangeKind::AddVoter, 3)]));
    let removal = change(&[(ConfChangeKind::Remove, 1)]);
    assert_voters_are_catching_up(&mut cluster, 2, &removal);
    cluster.restart(3);
    cluster.rounds(3);
    cluster.compact(2);
    cluster.rounds(10);
    assert!(matches!(cluster.change(2, removal), Ok(ConfChangeProposal::Appended { .. })));
}

/// A deposed leader can't give a wiped node full standing, because its entries may conflict with those that
/// the node acknowledged before.
#[test]
fn a_deposed_leader_neither_commits_nor_reads_with_a_wiped_node() {
    let mut cluster = Cluster::elected(3, figure_2);
    cluster.rounds(2);
    cluster.isolate(1);
    cluster.elect(2);
    cluster.propose_and_settle(2, "x");
    assert_eq!(cluster.applied(2), ["x"]);
    cluster.wipe(3, MemoryStorage::joining());
    cluster.heal();
    cluster.cut_link(1, 2);
    cluster.cut_link(2, 3);
    cluster.node_mut(1).report_unreachable(id(3));
    cluster.propose(1, "y").unwrap();
    let read = cluster.read(1, "stale", ReadMode::Quorum);
    cluster.rounds(10);
    assert_eq!((read, cluster.slot(1).reads.len()), (Ok(()), 0));
    assert_eq!(cluster.applied(1), Vec::<String>::new(), "node 1 committed with a node that forgot term 2");
    assert_ne!(cluster.status(3).standing, Standing::Full);
    cluster.heal();
    cluster.rounds(30);
    assert_eq!(cluster.applied(1), ["x"]);
}

/// A node says only once that it has caught up, and the leader has no entry left to send.
#[test]
fn a_leader_learns_that_a_node_has_caught_up_although_the_message_was_lost() {
    let mut cluster = Cluster::elected(2, figure_2);
    cluster.wipe(2, founder(&[1, 2]));
    cluster.tick(1);
    cluster.settle_without(|message| matches!(message.body, Body::ReadIndexReply(_)));
    let answers = cluster.take_lost();
    cluster.propose(1, "x").unwrap();
    cluster.settle_without(|message| matches!(message.body, Body::ReadIndexReply(_)));
    assert_eq!((cluster.peer(1, 2).match_index, cluster.applied(1).len()), (index(3), 0));

    answers.into_iter().for_each(|answer| cluster.deliver(answer));
    assert_eq!(cluster.take_if(is_append_reply).len(), 1);
    assert_eq!(cluster.status(2).standing, Standing::Full);
    assert!(!cluster.peer(1, 2).caught_up);
    cluster.rounds(3);
    assert!(cluster.peer(1, 2).caught_up);
    assert_eq!(cluster.applied(1), ["x"]);
}

/// A cluster grew from nodes 1 and 2, and both have lost their disks. Node 1 was started wrongly, as a voter
/// of a new cluster.
#[test]
fn a_joining_node_does_not_help_to_found_a_new_cluster() {
    let mut cluster = Cluster::from_disks([(1, founder(&[1, 2])), (2, MemoryStorage::joining())], |_| {});
    cluster.restart_as_new_cluster();
    cluster.rounds(100);
    assert_eq!(cluster.leader(), None);
}

/// If the leader crashed, the nodes that remember everything would be too few to elect another one.
#[test]
fn no_voter_is_added_while_most_of_the_present_ones_catch_up() {
    let disks = [(1, founder(&[1])), (2, MemoryStorage::joining()), (3, MemoryStorage::joining())];
    let mut cluster = Cluster::from_disks(disks, |_| {});
    cluster.elect(1);
    cluster.rounds(2);
    cluster.crash(2);
    cluster.change_and_settle(1, change(&[(ConfChangeKind::AddVoter, 2)]));
    // The answer to a message of an earlier term accepts nothing.
    cluster.step(message(2, 1, cluster.term(1), accepted(0))).unwrap();
    let add = change(&[(ConfChangeKind::AddVoter, 3)]);
    assert_voters_are_catching_up(&mut cluster, 1, &add);
    cluster.restart(2);
    cluster.rounds(3);
    cluster.compact(1);
    cluster.rounds(5);
    assert!(matches!(cluster.change(1, add), Ok(ConfChangeProposal::Appended { .. })));
}

/// Node 2 replaces node 1, or nodes 2 and 3 join it, of which node 3 is down. None of them has caught up. If
/// node 1 proposed to leave the joint configuration now, it couldn't win another election, because too few
/// voters of the next configuration remember anything.
#[test]
fn a_joint_configuration_is_not_left_for_voters_that_could_not_elect_a_leader() {
    use ConfChangeKind::{AddVoter, Remove};
    for (steps, next) in
        [(&[(AddVoter, 2), (Remove, 1)], &[2][..]), (&[(AddVoter, 2), (AddVoter, 3)], &[1, 2, 3])]
    {
        let disks = [(1, founder(&[1])), (2, MemoryStorage::joining()), (3, MemoryStorage::joining())];
        let mut cluster = Cluster::from_disks(disks, |config| config.disable_conf_change_validation = true);
        cluster.elect(1);
        cluster.rounds(2);
        cluster.crash(3);
        // Without an answer to its request, node 2 doesn't get full standing. The leader only learns that
        // from its vote.
        cluster.lose_if(|message| matches!(message.body, Body::ReadIndex(_)) || is_append_reply(message));
        cluster.propose_change(1, change(steps));
        cluster.rounds(5);
        // So node 1 starts with the joint configuration.
        cluster.compact(1);
        for _ in 0..2 {
            cluster.crash_and_restart(1);
            cluster.elect_among(&[1]);
            cluster.rounds(4);
            assert_eq!(cluster.conf_state(1), ConfState { auto_leave: true, ..joint(next, &[1]) });
            let term = cluster.status(1).basic.term.get();
            let of_this_term = cluster.log_terms(1).into_iter().filter(|&t| t == term).count();
            assert_eq!(of_this_term, 1, "only the entry that starts the term");
        }
        cluster.heal();
        cluster.restart(3);
        cluster.rounds(40);
        assert_eq!(cluster.conf_state(2), conf_state(next, &[]));
    }
}

/// Node 2 was added while it was down. A new leader doesn't know whether it has caught up. If the leader
/// presumed so and proposed to leave the joint configuration, no node could win an election after a restart.
#[test]
fn a_joint_configuration_is_not_left_for_a_voter_that_has_not_answered() {
    use ConfChangeKind::{AddLearner, AddVoter};
    let disks = [(1, founder(&[1, 3])), (2, MemoryStorage::joining()), (3, founder(&[1, 3]))];
    let mut cluster = Cluster::from_disks(disks, |config| config.disable_conf_change_validation = true);
    cluster.elect(1);
    cluster.rounds(2);
    cluster.crash(2);
    cluster.change_and_settle(1, change(&[(AddVoter, 2)]));
    cluster.crash_and_restart(1);
    let leader = cluster.elect_among(&[1, 3]);
    cluster.rounds(2);
    cluster.change_and_settle(leader, change(&[(AddLearner, 1), (AddLearner, 3)]));
    cluster.rounds(2);
    for n in [1, 3] {
        cluster.crash(n);
    }
    for n in 1..=3 {
        cluster.restart(n);
    }
    let leader = cluster.elect_among(&[1, 3]);
    cluster.compact(leader);
    cluster.rounds(60);
    assert_eq!(cluster.conf_state(2), conf_state(&[2], &[1, 3]));
}

/// The other two aren't a majority of four, but of the previous three voters.
#[test]
fn a_new_voter_catches_up_although_one_of_three_is_down() {
    let disks = (1..=3).map(|n| (n, founder(&[1, 2, 3]))).chain([(4, MemoryStorage::joining())]);
    let mut cluster = Cluster::from_disks(disks, |_| {}).accepting_any_quorum();
    cluster.elect(1);
    cluster.rounds(3);
    cluster.crash(3);
    cluster.rounds(30);
    let leader = cluster.elect_among(&[1, 2]);
    cluster.compact(leader);
    cluster.change_and_settle(leader, change(&[(ConfChangeKind::AddVoter, 4)]));
    cluster.compact(leader);
    cluster.rounds(5);
    cluster.propose(leader, "x").unwrap();
    cluster.rounds(3);
    assert_eq!((cluster.status(4).standing, cluster.applied(4)), (Standing::Full, vec!["x".to_owned()]));
}

/// Node 3 has applied the first entry, then it is down while the cluster grows. Nodes 1 and 2 lose their
/// disks.
#[test]
fn a_founder_remembers_after_a_restart_that_its_cluster_is_not_new() {
    let joining = (4..=5).map(|n| (n, MemoryStorage::joining()));
    for again in [MemoryStorage::joining(), founder(&[1, 2, 3])] {
        let disks = (1..=3).map(|n| (n, founder(&[1, 2, 3]))).chain(joining.clone());
        let mut cluster = Cluster::from_disks(disks, |_| {});
        cluster.elect(1);
        cluster.rounds(3);
        assert_eq!((cluster.last(3), cluster.status(3).applied), (1, index(1)));
        cluster.crash(3);
        grow_to_five(&mut cluster);
        cluster.propose(1, "x").unwrap();
        cluster.rounds(3);
        assert_eq!(cluster.applied(4), ["x"]);
        cluster.crash(4);
        cluster.crash(5);
        cluster.wipe(1, again.clone());
        cluster.wipe(2, again);
        cluster.restart(3);
        cluster.rounds(100);
        assert_eq!(cluster.leader(), None, "only nodes 4 and 5 have the write");
    }
}

/// Node 2 hasn't responded yet when node 3 is added.
#[test]
fn a_leader_that_vouches_for_its_peers_adds_one_voter_right_after_the_other() {
    let mut cluster = Cluster::with_spares(&[1], &[2, 3], |_| {});
    cluster.elect(1);
    cluster.isolate(2);
    cluster.change_and_settle(1, change(&[(ConfChangeKind::AddVoter, 2)]));
    let third = change(&[(ConfChangeKind::AddVoter, 3)]);
    assert_voters_are_catching_up(&mut cluster, 1, &third);
    assert!(!cluster.node(1).inspect().has_pending_conf_change());

    cluster.node_mut(1).interop().vouch_for_peers();
    cluster.propose_change(1, third);
    assert!(cluster.node(1).inspect().has_pending_conf_change());
}

#[test]
fn a_new_voter_confirms_reads_before_its_snapshot_arrives_if_the_leader_vouches_for_it() {
    let mut cluster = Cluster::with_spares(&[1], &[2], |_| {});
    cluster.elect(1);
    cluster.node_mut(1).interop().vouch_for_peers();
    cluster.lose_if(is_snapshot);
    cluster.propose_change(1, ConfChangeV2::add_voter(id(2)));
    cluster.compact(1);
    cluster.rounds(2);
    cluster.read(1, "r", ReadMode::Quorum).unwrap();
    cluster.settle();
    assert_eq!((cluster.last(2), cluster.slot(1).reads.len()), (0, 1));
}

fn adds_voter(cluster: &mut Cluster, leader: u64, new: u64) -> bool {
    let proposal = cluster.change(leader, change(&[(ConfChangeKind::AddVoter, new)])).unwrap();
    cluster.rounds(15);
    matches!(proposal, ConfChangeProposal::Appended { .. })
}

#[test]
fn voters_are_added_in_a_row_only_while_those_with_standing_stay_a_majority() {
    let mut pair = Cluster::with_spares(&[1, 2], &[3, 4], |_| {});
    pair.elect(1);
    pair.wipe(3, MemoryStorage::joining());
    pair.lose_if(is_snapshot);
    assert_eq!([3, 4].map(|new| adds_voter(&mut pair, 1, new)), [true, false]);

    let mut three = Cluster::elected(3, |_| {});
    three.lose_if(|message| message.to > id(3));
    assert_eq!([4, 5, 6].map(|new| adds_voter(&mut three, 1, new)), [true, true, false]);
}

#[test]
fn a_new_voter_does_not_count_as_dead_while_it_may_be_restoring_its_snapshot() {
    let mut pair = Cluster::with_spares(&[1, 2], &[3, 4], |_| {}).accepting_any_quorum();
    pair.elect(1);
    pair.wipe(3, MemoryStorage::joining());
    assert!(adds_voter(&mut pair, 1, 3));
    pair.isolate(3);
    pair.rounds(15);
    assert!(!adds_voter(&mut pair, 1, 4));
    pair.rounds(100);
    assert!(adds_voter(&mut pair, 1, 4));
}

#[test]
fn a_voter_is_added_in_place_of_a_dead_one_that_the_leader_has_never_seen() {
    let mut cluster = Cluster::with_spares(&[1, 2, 3], &[4], |_| {}).accepting_any_quorum();
    cluster.elect(1);
    cluster.crash(1);
    let leader = cluster.elect_among(&[2, 3]);
    assert!(adds_voter(&mut cluster, leader, 4));

    let mut pair = Cluster::new(2).accepting_any_quorum();
    pair.elect(1);
    pair.lose_if(|message| message.to > id(2));
    assert_eq!([3, 4].map(|new| adds_voter(&mut pair, 1, new)), [true, true]);
}
