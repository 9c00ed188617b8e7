//! Nodes that respond and yet make no progress, and clusters that are merely slow.

use raft_core::{Body, ConfChangeV2, Config, MemoryStorage, Message, ReadMode, RoleKind, SnapshotStatus};

use crate::cluster::{Cluster, Disk, asynchronous};
use crate::helpers::*;

fn elected(voters: u64, configure: impl Fn(&mut Config)) -> Cluster {
    Cluster::elected(voters, |config| {
        asynchronous(config);
        configure(config);
    })
}

/// Node 1 leads five voters, and reaches only nodes 2 and 3.
fn with_cut_links() -> Cluster {
    let mut cluster = elected(5, |_| {});
    cluster.cut_link(1, 4);
    cluster.cut_link(1, 5);
    cluster
}

fn lose_appends(cluster: &mut Cluster) {
    cluster.lose_if(|message| message.from == id(1) && is_append(message));
    cluster.propose(1, "stuck").unwrap();
}

/// Returns for how many ticks node 1 still leads, up to 200.
fn ticks_in_office(cluster: &mut Cluster) -> usize {
    let leads = |_: &u32| {
        cluster.round();
        cluster.role(1) == RoleKind::Leader
    };
    (0..200).take_while(leads).count()
}

#[track_caller]
fn assert_replaced(cluster: &mut Cluster) {
    assert!(ticks_in_office(cluster) < 60);
    let leader = cluster.elect_among_others(1);
    cluster.propose(leader, "new").unwrap();
    cluster.rounds(2);
    assert_eq!(cluster.applied(leader).last().unwrap(), "new");
}

/// Runs the cluster while each sync of these nodes takes `sync` ticks. A sync covers the writes before it.
fn run_slowly(
    cluster: &mut Cluster,
    nodes: &[u64],
    sync: u32,
    mut goes_on: impl FnMut(&mut Cluster, u32) -> bool,
) {
    nodes.iter().for_each(|n| cluster.set_disk(*n, Disk::Held));
    let mut syncs = vec![(0, 0); nodes.len()];
    let mut now = 0;
    while goes_on(cluster, now) {
        cluster.round();
        for (n, (writes, since)) in nodes.iter().zip(&mut syncs) {
            if *writes == 0 || now >= *since + sync {
                (0..*writes).for_each(|_| assert!(cluster.persist_one(*n)));
                (*writes, *since) = (cluster.held_writes(*n), now);
            }
        }
        now += 1;
    }
}

#[test]
fn a_leader_whose_quorum_includes_an_empty_node_gives_way() {
    let mut cluster = with_cut_links();
    cluster.wipe(2, MemoryStorage::joining());
    cluster.propose(1, "stuck").unwrap();
    assert_replaced(&mut cluster);
}

#[test]
fn writes_that_commit_do_not_excuse_a_read_that_cannot_be_confirmed() {
    let mut cluster = elected(3, |_| {});
    // The notes of a survey are longer.
    cluster.lose_if(|it| matches!(&it.body, Body::HeartbeatReply(reply) if reply.context.len() <= 12));
    cluster.read(1, "stuck", ReadMode::Quorum).unwrap();
    assert!((0..60).any(|_| {
        cluster.propose_and_settle(1, "x");
        cluster.round();
        cluster.role(1) != RoleKind::Leader
    }));
}

#[test]
fn a_leader_that_cannot_confirm_a_read_gives_way() {
    let mut cluster = with_cut_links();
    cluster.wipe(2, MemoryStorage::joining());
    cluster.lose_if(|message| message.to == id(2) && is_append(message));
    cluster.read(1, "stuck", ReadMode::Quorum).unwrap();
    assert_replaced(&mut cluster);
}

#[test]
fn a_leader_whose_quorum_includes_a_hung_disk_gives_way() {
    let mut cluster = with_cut_links();
    cluster.set_disk(2, Disk::Held);
    cluster.propose(1, "stuck").unwrap();
    assert_replaced(&mut cluster);
}

/// Node 1 leads, and doesn't know that the promotion of node 3 is committed. Node 2 has lost its disk.
fn with_inherited_change(voters: &[u64]) -> Cluster {
    let mut cluster = Cluster::of(voters, &[3], |_| {});
    cluster.elect(2);
    cluster.lose_if(|message| match &message.body {
        Body::AppendEntries(append) => message.to == id(1) && append.commit.get() > 1,
        Body::Heartbeat(heartbeat) => message.to == id(1) && heartbeat.commit.get() > 1,
        body => message.to == id(1) && message.from != id(3) && matches!(body, Body::AppendEntriesReply(_)),
    });
    cluster.change_and_settle(2, ConfChangeV2::add_voter(id(3)));
    cluster.step(message(2, 1, 1, Body::TimeoutNow)).unwrap();
    cluster.settle();
    assert_eq!((cluster.leader(), cluster.commit(1), cluster.commit(3)), (Some(1), 1, 2));
    cluster.wipe(2, MemoryStorage::joining());
    cluster.lose_if(|_| false);
    cluster
}

#[test]
fn a_leader_that_needs_a_voter_only_for_an_inherited_change_gives_way() {
    assert_replaced(&mut with_inherited_change(&[1, 2]));
}

#[test]
fn a_leader_stays_if_the_voters_after_an_inherited_change_have_no_quorum_either() {
    let mut cluster = with_inherited_change(&[1, 2, 4]);
    cluster.crash(4);
    assert_eq!(ticks_in_office(&mut cluster), 200);
}

#[test]
fn a_leader_whose_appends_are_lost_gives_way() {
    let mut cluster = elected(3, |_| {});
    lose_appends(&mut cluster);
    assert_replaced(&mut cluster);
}

#[test]
fn a_leader_whose_disk_hangs_gives_way_although_its_followers_always_write() {
    let mut cluster = elected(3, |_| {});
    cluster.set_disk(1, Disk::Held);
    run_slowly(&mut cluster, &[2, 3], 2, |cluster, now| now < 60 && cluster.propose(1, "x").is_ok());
    assert_eq!(cluster.role(1), RoleKind::Follower);
}

/// Commits a change on node 1, whose disk hangs when it has written the entry, but not its commit index.
fn hang_before_applying(voters: &[u64], learners: &[u64], change: ConfChangeV2) -> Cluster {
    let mut cluster = Cluster::of(voters, learners, asynchronous);
    cluster.elect(1);
    cluster.commit_without_applying(1, change);
    assert_eq!((cluster.commit(1), cluster.node(1).applied_index()), (2, index(1)));
    cluster
}

/// No later entry reveals the hung disk if the limit on uncommitted bytes refuses all proposals.
#[test]
fn a_leader_that_cannot_sync_the_commit_index_of_a_change_gives_way() {
    assert_replaced(&mut hang_before_applying(&[1, 2, 3], &[], ConfChangeV2::add_learner(id(4))));
}

#[test]
fn a_leader_gives_way_if_only_the_voters_before_a_committed_change_need_it() {
    let mut cluster = hang_before_applying(&[1, 2], &[3], ConfChangeV2::add_voter(id(3)));
    cluster.propose(1, "stuck").unwrap();
    assert_replaced(&mut cluster);
}

#[test]
fn a_leader_stays_if_the_voters_before_and_after_a_committed_change_need_it() {
    let mut cluster = hang_before_applying(&[1, 2], &[], ConfChangeV2::add_learner(id(3)));
    assert_eq!(ticks_in_office(&mut cluster), 200);
}

#[test]
fn a_leader_stays_if_the_voter_that_a_committed_change_adds_is_down() {
    let mut cluster = hang_before_applying(&[1, 2], &[3], ConfChangeV2::add_voter(id(3)));
    cluster.crash(3);
    assert_eq!(ticks_in_office(&mut cluster), 200);
}

/// Node 1 has the longest log and the shortest timeout, so it wins whenever it campaigns.
fn with_eager_leader() -> Cluster {
    let mut cluster =
        elected(3, |config| config.election_ticks = if config.id == id(1) { 10 } else { 1_000 });
    lose_appends(&mut cluster);
    cluster
}

fn ticks_out_of_office(cluster: &mut Cluster) -> usize {
    (0..1_000)
        .take_while(|_| {
            cluster.round();
            cluster.role(1) == RoleKind::Follower
        })
        .count()
}

#[test]
fn a_leader_that_gave_way_lets_the_others_campaign_first_while_they_can_do_without_it() {
    for (dead, ticks) in [(None, 810..1_001), (Some(3), 10..40)] {
        let mut cluster = with_eager_leader();
        for _ in 0..3 {
            ticks_in_office(&mut cluster);
            [2, 3].into_iter().for_each(|n| cluster.restart(n));
            cluster.elect(1);
        }
        assert!(ticks_in_office(&mut cluster) + ticks_in_office(&mut cluster) < 400);
        dead.into_iter().for_each(|n| cluster.crash(n));
        let waited = ticks_out_of_office(&mut cluster);
        assert!(ticks.contains(&waited), "{waited}");
    }
}

/// Otherwise two such nodes with short timeouts would replace each other forever. The wait outlasts
/// the time for which the successor's campaigns can defer the others.
#[test]
fn a_leader_that_gave_way_lets_the_others_replace_a_successor_that_commits_nothing() {
    let mut cluster = with_eager_leader();
    assert!(ticks_in_office(&mut cluster) < 60);
    cluster.step(message(2, 1, 2, heartbeat(0))).unwrap();
    assert!((109..220).contains(&ticks_out_of_office(&mut cluster)));
}

#[test]
fn a_leader_that_is_elected_again_waits_longer_until_it_has_committed() {
    let mut cluster = with_eager_leader();
    for timeouts in [5, 8, 14] {
        assert_eq!(ticks_in_office(&mut cluster).div_ceil(10), timeouts);
        [2, 3].into_iter().for_each(|n| cluster.restart(n));
        cluster.elect(1);
    }
    cluster.heal();
    cluster.rounds(10);
    lose_appends(&mut cluster);
    assert_eq!(ticks_in_office(&mut cluster).div_ceil(10), 5);
}

#[test]
fn a_leader_gives_way_neither_to_dead_voters_nor_to_those_that_cannot_reach_each_other() {
    let faults: [fn(&mut Cluster); 2] = [|cluster| cluster.crash(3), |cluster| cluster.cut_link(2, 3)];
    for fault in faults {
        let mut cluster = elected(3, |_| {});
        fault(&mut cluster);
        lose_appends(&mut cluster);
        assert_eq!(ticks_in_office(&mut cluster), 200);
    }
}

#[test]
fn three_of_five_keep_their_leader_although_one_has_a_slow_disk() {
    let mut cluster = elected(5, |_| {});
    [4, 5].into_iter().for_each(|n| cluster.crash(n));
    run_slowly(&mut cluster, &[2], 60, |cluster, now| now < 300 && cluster.propose(1, "x").is_ok());
    assert_eq!((cluster.leader(), cluster.term(1)), (Some(1), 1));
    assert!(cluster.applied(1).len() > 150);
}

#[test]
fn a_slow_cluster_keeps_its_leader() {
    for slow in [&[1, 2, 3][..], &[2, 3]] {
        let mut cluster = elected(3, |_| {});
        run_slowly(&mut cluster, slow, 80, |cluster, now| now < 250 && cluster.propose(1, "x").is_ok());
        assert_eq!((cluster.leader(), cluster.term(1)), (Some(1), 1));
        assert!(cluster.applied(1).len() > 80);
    }
}

#[test]
fn a_leader_stays_if_every_quorum_needs_it() {
    for voters in [1, 2] {
        let mut cluster = elected(voters, |_| {});
        cluster.set_disk(1, Disk::Held);
        lose_appends(&mut cluster);
        assert_eq!(ticks_in_office(&mut cluster), 200);
    }
}

#[test]
fn a_leader_stays_if_every_other_quorum_needs_a_node_that_catches_up() {
    let mut cluster = elected(3, |_| {});
    cluster.crash(3);
    cluster.wipe(2, MemoryStorage::joining());
    for _ in 0..100 {
        cluster.propose(1, "x").unwrap();
        cluster.round();
    }
}

/// Nodes 2 and 3 lack 30 entries, and node 5 is down. Node 4 could be elected, but would wait as well.
fn with_lagging_followers(configure: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = elected(5, configure);
    [2, 3].into_iter().for_each(|n| cluster.isolate(n));
    (0..30).for_each(|_| _ = cluster.propose(1, "x").unwrap());
    cluster.settle();
    cluster.crash(5);
    cluster.propose(1, "waits").unwrap();
    cluster.heal();
    cluster
}

#[test]
fn a_leader_stays_while_a_follower_that_it_needs_receives_a_long_log() {
    let mut cluster =
        with_lagging_followers(|config| (config.max_message_bytes, config.max_inflight_messages) = (0, 1));
    run_slowly(&mut cluster, &[2, 3], 4, |_, now| now < 300);
    assert_eq!((cluster.term(1), cluster.applied(1).len()), (1, 31));
}

#[test]
fn a_leader_waits_for_a_long_snapshot_but_not_for_many_lost_ones() {
    for (retry, stays) in [(1_000, true), (30, false)] {
        let mut cluster = with_lagging_followers(|config| config.snapshot_retry_ticks = retry);
        cluster.compact(1);
        cluster.lose_if(is_snapshot);
        // Earlier attempts don't count.
        for n in [2, 3, 2, 3] {
            cluster.rounds(2);
            cluster.node_mut(1).report_snapshot(id(n), SnapshotStatus::Failed);
        }
        // The two transfers never begin together.
        cluster.rounds(7);
        cluster.node_mut(1).report_snapshot(id(3), SnapshotStatus::Failed);
        assert_eq!(ticks_in_office(&mut cluster) == 200, stays);
    }
}

#[test]
fn a_leader_stays_while_it_takes_a_snapshot_for_a_follower_that_it_needs_but_not_forever() {
    let mut cluster = with_lagging_followers(|_| {});
    cluster.node_mut(1).storage_mut().compact(index(31)).unwrap();
    assert_eq!((ticks_in_office(&mut cluster), cluster.commit(1)), (200, 31));
    assert!(ticks_in_office(&mut cluster) < 150);
}

#[test]
fn a_leader_whose_disk_hangs_gives_way_although_it_owes_a_snapshot() {
    let mut cluster = with_lagging_followers(|_| {});
    cluster.node_mut(1).storage_mut().compact(index(31)).unwrap();
    cluster.set_disk(1, Disk::Held);
    cluster.propose(1, "stuck").unwrap();
    assert_replaced(&mut cluster);
}

/// The quorum needs two of three lagging voters, and the transport refuses all snapshots or all but one.
#[test]
fn a_leader_stays_while_snapshots_wait_for_a_running_transfer() {
    for (refused, stays) in [(6..=7, true), (5..=7, false)] {
        let mut cluster = elected(7, |config| config.snapshot_retry_ticks = 1_000);
        (5..=7).for_each(|n| cluster.isolate(n));
        cluster.propose_and_settle(1, "x");
        cluster.compact(1);
        [3, 4].into_iter().for_each(|n| cluster.crash(n));
        cluster.heal();
        cluster.lose_if(is_snapshot);
        cluster.propose(1, "waits").unwrap();
        for _ in 0..100 {
            refused.clone().for_each(|n| cluster.node_mut(1).report_snapshot(id(n), SnapshotStatus::Failed));
            cluster.round();
        }
        assert_eq!(cluster.leader() == Some(1), stays);
    }
}

#[test]
fn a_leader_waits_anew_whenever_another_voter_has_received_the_entry() {
    let mut cluster = elected(5, |_| {});
    lose_appends(&mut cluster);
    cluster.rounds(35);
    cluster.lose_if(|message| message.to != id(2) && is_append(message));
    assert!((40..50).contains(&ticks_in_office(&mut cluster)));
}

/// Node 1 leads, and has an entry that needs node 3, the only voter of the second commit group.
fn waiting_for_a_group(fault: fn(&mut Cluster)) -> Cluster {
    let mut cluster = elected(3, |_| {});
    for n in 1..=3 {
        cluster.node_mut(n).set_commit_groups(Some([(id(1), 1), (id(2), 1), (id(3), 2)].into()));
    }
    fault(&mut cluster);
    cluster.propose(1, "waits").unwrap();
    cluster
}

#[test]
fn a_leader_waits_for_a_commit_group_that_is_down_or_slow() {
    let faults: [fn(&mut Cluster); 2] =
        [|cluster| cluster.crash(3), |cluster| cluster.set_disk(3, Disk::Held)];
    for mut cluster in faults.map(waiting_for_a_group) {
        assert_eq!((ticks_in_office(&mut cluster), cluster.commit(1)), (200, 1));
    }
}

#[test]
fn a_leader_gives_way_if_only_others_reach_a_commit_group() {
    let faults: [fn(&mut Cluster); 3] = [
        |cluster| cluster.cut_link(1, 3),
        |cluster| cluster.lose_if(|message| (message.from, message.to) == (id(3), id(1))),
        |cluster| {
            cluster.lose_if(|message| (message.from, message.to) == (id(1), id(3)) && is_append(message))
        },
    ];
    for mut cluster in faults.map(waiting_for_a_group) {
        assert!(ticks_in_office(&mut cluster) < 100);
        cluster.rounds(60);
        assert_eq!(cluster.applied(3).last().unwrap(), "waits");
    }
}

#[test]
fn a_transfer_to_a_node_that_has_just_missed_a_heartbeat_stops_no_writes() {
    let mut cluster = elected(3, |_| {});
    cluster.crash(3);
    cluster.rounds(2);
    cluster.node_mut(1).transfer_leader(id(3)).unwrap();
    for _ in 0..20 {
        cluster.propose(1, "write").unwrap();
        cluster.round();
    }
    assert_eq!(cluster.applied(1).len(), 20);
}

#[test]
fn a_leader_whose_disk_hangs_is_replaced_whatever_the_other_settings() {
    for configure in crate::cluster::OTHER_SETTINGS {
        let mut cluster = elected(3, configure);
        cluster.set_disk(1, Disk::Held);
        cluster.propose(1, "write").unwrap();
        cluster.rounds(100);
        assert!(matches!(cluster.leader(), Some(2 | 3)));
    }
}

#[test]
fn replies_are_enough_for_a_leader_that_imitates_another_library() {
    let like_etcd = elected(3, |config| *config = Config::like_etcd(config.id, 0));
    let mut ignoring = Cluster::new(3);
    let builder = raft_core::RawNode::builder(Config::new(id(1), 0)).ignore_gray_failures(true);
    *ignoring.node_mut(1) = builder.vouch_for_storage(true).start(ignoring.disk(1).clone()).unwrap();
    ignoring.elect(1);
    for mut cluster in [like_etcd, ignoring] {
        lose_appends(&mut cluster);
        assert_eq!(ticks_in_office(&mut cluster), 200);
    }
}

// -- elections

#[test]
fn a_candidate_whose_roll_calls_fail_gives_its_voters_a_turn() {
    let mut cluster = elected(3, |config| config.election_ticks = if config.id == id(1) { 10 } else { 21 });
    // Its caller no longer vouches for it, so it needs a roll call.
    *cluster.node_mut(1) = raft_core::RawNode::builder(Config::new(id(1), 7))
        .applied(state_on(cluster.disk(1), cluster.node(1).applied_index()))
        .start(cluster.disk(1).clone())
        .unwrap();
    [2, 3].into_iter().for_each(|n| cluster.restart(n));
    cluster.lose_if(|message| message.to == id(1) && matches!(message.body, Body::HeartbeatReply(_)));
    let leader = cluster.elect_among_others(1);
    assert!(cluster.term(leader) > 3);
}

#[test]
fn a_candidate_that_wins_only_pre_votes_gives_its_voters_a_turn() {
    let mut cluster = Cluster::with(3, |config| {
        config.election_ticks = if config.id == id(1) { 10 } else { 25 };
    });
    cluster.lose_if(|message| message.to == id(1) && matches!(message.body, Body::RequestVoteReply(_)));
    cluster.elect_among_others(1);
}

#[test]
fn a_leader_is_elected_although_a_sync_takes_longer_than_an_election_timeout() {
    for (pre_vote, sync) in [(true, 10), (true, 25), (false, 10), (false, 25)] {
        let mut cluster = elected(3, |config| config.pre_vote = pre_vote);
        cluster.crash(1);
        run_slowly(&mut cluster, &[2, 3], sync, |cluster, now| now < 2_000 && cluster.commit(2) == 1);
        assert!(cluster.commit(2) > 1, "pre_vote = {pre_vote}, syncs of {sync} ticks");
    }
}

/// Only node 1 can win, and its own disk is fast.
#[test]
fn a_candidate_waits_longer_after_a_late_vote() {
    for pre_vote in [true, false] {
        let mut cluster = Cluster::with_logs(&[&[1, 1], &[1]], |config| {
            config.pre_vote = pre_vote;
            config.election_ticks = if config.id == id(1) { 10 } else { 10_000 };
        });
        run_slowly(&mut cluster, &[2], 25, |cluster, now| now < 1_000 && cluster.leader().is_none());
        assert_eq!(cluster.leader(), Some(1), "pre_vote = {pre_vote}");
    }
}

#[test]
fn a_candidate_waits_longer_after_a_slow_write_of_its_own_vote() {
    let mut cluster = Cluster::with(3, |config| config.pre_vote = false);
    cluster.set_disk(1, Disk::Held);
    cluster.ticks(1, 40);
    cluster.persist_all(1);
    cluster.ticks(1, 20);
    assert!(cluster.sent.iter().any(is_pre_vote), "it asks whether votes are still in flight");
}

#[test]
fn a_voter_neither_begins_nor_supports_a_campaign_while_it_writes_its_vote() {
    let mut cluster = Cluster::with(3, asynchronous);
    cluster.set_disk(2, Disk::Held);
    cluster.step(message(1, 2, 1, request_vote(at(0, 0)))).unwrap();
    cluster.ticks(2, 50);
    cluster.step(message(3, 2, 2, pre_vote(at(0, 0)))).unwrap();
    cluster.persist_all(2);
    assert_eq!(cluster.take_all(), [message(2, 1, 1, granted())]);
    cluster.ticks(2, 19);
    assert_eq!(cluster.role(2), RoleKind::PreCandidate);
}

#[test]
fn a_node_that_wins_and_then_loses_its_quorum_gives_its_voters_a_turn() {
    let mut cluster =
        Cluster::with(3, |config| config.election_ticks = if config.id == id(1) { 5 } else { 25 });
    cluster
        .lose_if(|message| message.to == id(1) && (is_heartbeat_reply(message) || is_append_reply(message)));
    cluster.rounds(100);
    cluster.elect_among_others(1);
}

#[test]
fn the_backoff_ends_when_the_network_recovers() {
    for (is_lost, arrives_late) in [
        (is_append as fn(&Message) -> bool, false),
        (is_heartbeat_reply, false),
        (is_vote_reply, false),
        (is_vote_reply, true),
    ] {
        for dead in 1..=3 {
            let mut cluster = elected(3, |_| {});
            cluster.restart_as_new_cluster();
            cluster.lose_if(is_lost);
            for _ in 0..20 {
                cluster.rounds(50);
                let is_old =
                    |message: &Message| arrives_late && message.term.get() < cluster.term(message.to.get());
                let old: Vec<Message> =
                    cluster.sent.iter().filter(|it| is_lost(it) && is_old(it)).cloned().collect();
                old.into_iter().for_each(|message| cluster.step(message).unwrap());
            }
            cluster.heal();
            cluster.crash(dead);
            cluster.rounds(60);
            let leader = cluster.leader().unwrap();
            assert_eq!(cluster.commit(leader), cluster.last(leader));
        }
    }
}

#[test]
fn a_candidate_stops_waiting_when_a_voter_of_an_earlier_term_responds() {
    let mut cluster = Cluster::plain(3);
    for earlier in 0..5 {
        cluster.node_mut(1).campaign().unwrap();
        cluster.step(message(2, 1, earlier.max(1), refused())).unwrap();
    }
    cluster.ticks(1, 40);
    assert_eq!(cluster.term(1), 5);
    cluster.step(message(3, 1, 1, pre_refused())).unwrap();
    cluster.ticks(1, 19);
    assert_eq!(cluster.term(1), 6);
}

/// Each of them commits the empty entry of its term.
#[test]
fn two_nodes_that_lose_large_appends_do_not_replace_each_other_forever() {
    let mut cluster =
        elected(5, |config| config.election_ticks = if config.id == id(1) { 10 } else { 1_000 });
    cluster.lose_if(
        |message| matches!(&message.body, Body::AppendEntries(append) if append.entries.payload_len() > 0),
    );
    cluster.propose(1, "large").unwrap();
    assert!(ticks_in_office(&mut cluster) < 60);
    cluster.step(message(1, 2, 1, Body::TimeoutNow)).unwrap();
    cluster.rounds(2);
    assert_eq!((cluster.leader(), cluster.commit(1)), (Some(2), 2));
    cluster.crash(2);
    assert!(ticks_out_of_office(&mut cluster) >= 29, "it still lets the others campaign first");
}

// -- transfers

#[test]
fn a_transfer_stops_no_writes_until_an_unresponsive_target_responds() {
    let mut cluster = elected(3, |_| {});
    cluster.crash(3);
    cluster.rounds(11);
    cluster.node_mut(1).transfer_leader(id(3)).unwrap();
    cluster.propose(1, "x").unwrap();
    cluster.rounds(2);
    assert_eq!(cluster.applied(1), ["x"]);
    assert!(!cluster.sent.iter().any(is_timeout_now));
    cluster.restart(3);
    cluster.rounds(2);
    assert_eq!(cluster.leader(), Some(3));
}

#[test]
fn a_transfer_succeeds_once_its_target_has_applied_a_membership_change() {
    let mut cluster = Cluster::of(&[1, 2, 3], &[4], |_| {});
    cluster.elect(1);
    cluster.propose_change(1, ConfChangeV2::add_voter(id(4)));
    cluster.deliver_if(is_append);
    cluster.set_disk(3, Disk::Held);
    cluster.settle();
    cluster.node_mut(1).transfer_leader(id(3)).unwrap();
    cluster.settle();
    cluster.release_disk(3);
    cluster.settle();
    assert_eq!(cluster.leader(), Some(1));
    cluster.round();
    assert_eq!(cluster.leader(), Some(3));
}
