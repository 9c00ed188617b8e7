//! Runs without a lost disk in which the rules for lost disks must not stop a majority.

use raft_core::{ConfChangeProposal, ConfChangeV2, Config, MemoryStorage, Standing, WhyNotLeader};

use crate::cluster::{Cluster, Disk, asynchronous, disk_with, figure_2};
use crate::helpers::*;

/// Node 1 leads, and has made the empty node 4 a voter, whose snapshots don't arrive yet.
fn with_empty_voter(voters: &[u64]) -> Cluster {
    let mut cluster = Cluster::with_spares(voters, &[4], |config| config.snapshot_retry_ticks = 10);
    cluster.wipe(4, MemoryStorage::joining());
    cluster.elect(1);
    cluster.lose_if(|message| message.to == id(4) && (is_snapshot(message) || is_append(message)));
    cluster.change_and_settle(1, ConfChangeV2::add_voter(id(4)));
    cluster
}

/// Restarts nodes 1 and 2, which then apply their logs again.
fn restart_both(cluster: &mut Cluster) {
    [1, 2].into_iter().for_each(|n| cluster.restart(n));
}

#[track_caller]
fn assert_new_voter_catches_up(cluster: &mut Cluster) {
    let leader = cluster.elect_among_others(4);
    cluster.compact_if_new(leader);
    cluster.heal();
    cluster.rounds(60);
    assert_eq!(cluster.status(4).standing, Standing::Full);
    assert_eq!(cluster.commit(leader), cluster.last(leader));
}

#[test]
fn the_previous_voters_elect_a_leader_and_commit_the_fence() {
    let mut cluster = with_empty_voter(&[1, 2, 3]);
    cluster.crash(1);
    cluster.elect_among(&[2, 3]);
    assert_new_voter_catches_up(&mut cluster);
}

/// The entry may have repeated an addition, or the caller may have cancelled it.
#[test]
fn a_restarted_node_takes_no_newest_voter_from_its_applied_entries() {
    let mut cluster = with_empty_voter(&[1, 2, 3]);
    cluster.crash(3);
    for n in [1, 2] {
        let applied = cluster.node(n).applied_index();
        cluster.start_at(n, applied);
    }
    cluster.rounds(100);
    assert_eq!(cluster.leader(), None);
    cluster.restart(3);
    assert_new_voter_catches_up(&mut cluster);
}

/// Otherwise nodes 1 and 2 could decide without node 4.
#[test]
fn adding_another_voter_again_is_a_change_of_the_electorate() {
    let mut cluster = with_empty_voter(&[1, 2, 3]);
    cluster.crash(3);
    cluster.change_and_settle(1, ConfChangeV2::add_voter(id(2)));
    restart_both(&mut cluster);
    cluster.rounds(100);
    assert_eq!(cluster.leader(), None);
}

#[test]
fn an_update_does_not_make_a_voter_the_newest() {
    let mut cluster = with_empty_voter(&[1, 2, 3]);
    cluster.change_and_settle(1, change(&[(raft_core::ConfChangeKind::Update, 2)]));
    cluster.crash(3);
    assert_new_voter_catches_up(&mut cluster);
}

#[test]
fn only_the_newest_voter_is_added_again_while_the_previous_ones_are_needed() {
    let mut cluster = with_empty_voter(&[1, 2, 3]);
    cluster.crash(3);
    cluster.rounds(12);
    let other = cluster.change(1, ConfChangeV2::add_voter(id(2)));
    assert!(matches!(other, Ok(ConfChangeProposal::Refused { .. })));
    cluster.change_and_settle(1, ConfChangeV2::add_voter(id(4)));
    restart_both(&mut cluster);
    assert_new_voter_catches_up(&mut cluster);
}

#[test]
fn a_request_for_a_covering_snapshot_keeps_no_fence_out() {
    for (voters, asks) in [(&[1][..], 4), (&[1, 2, 3], 2)] {
        let mut cluster = with_empty_voter(voters);
        voters.iter().skip(2).for_each(|n| cluster.crash(*n));
        cluster.propose_and_settle(1, "waits");
        cluster.node_mut(asks).request_covering_snapshot().unwrap();
        assert_new_voter_catches_up(&mut cluster);
    }
}

#[test]
fn a_request_for_a_covering_snapshot_freezes_no_log_that_has_lost_data() {
    let asks: fn(&mut Cluster) = |cluster| cluster.node_mut(2).request_covering_snapshot().unwrap();
    let finds_loss: fn(&mut Cluster) =
        |cluster| cluster.deliver(message(1, 2, 1, heartbeat_with_match(1, at(1, 2))));
    for events in [[asks, finds_loss], [finds_loss, asks]] {
        let mut cluster = Cluster::elected(3, |_| {});
        cluster.propose(1, "x").unwrap();
        events.into_iter().for_each(|event| event(&mut cluster));
        cluster.deliver_if(is_append);
        assert_eq!((cluster.status(2).standing, cluster.last(2)), (Standing::CatchingUp, 2));
    }
}

/// Node 3 may be empty. With the change in its log, a candidate would need that node's full vote.
#[test]
fn a_leader_without_validation_presumes_no_standing_after_its_first_commit() {
    let mut cluster = Cluster::with(3, |config| config.disable_conf_change_validation = true);
    cluster.crash(3);
    cluster.elect(1);
    let removal = cluster.change(1, ConfChangeV2::remove(id(2)));
    assert!(matches!(removal, Ok(ConfChangeProposal::Refused { .. })));
}

#[test]
fn a_node_that_waits_for_a_snapshot_of_a_dead_leader_says_that_it_cannot_campaign() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.node_mut(2).request_snapshot().unwrap();
    assert!(matches!(cluster.node(2).inspect().why_not_leader(), Some(WhyNotLeader::Follows { .. })));
    cluster.ticks(2, 20);
    assert!(matches!(cluster.node(2).inspect().why_not_leader(), Some(WhyNotLeader::CannotCampaign { .. })));
}

#[test]
fn no_entry_is_applied_before_the_term_that_committed_it_is_durable() {
    let mut cluster = Cluster::with_logs(&[&[1], &[1], &[1]], asynchronous);
    cluster.isolate(3);
    cluster.elect(1);
    cluster.set_disk(3, Disk::Held);
    cluster.step(message(1, 3, cluster.term(1), append(at(1, 1), entries(2, &[]), 2))).unwrap();
    assert_eq!((cluster.commit(3), cluster.node(3).applied_index()), (1, index(0)));
    cluster.persist_all(3);
    assert_eq!(cluster.node(3).applied_index(), index(1));
}

/// A synchronous node with a held disk applies nothing.
#[test]
fn a_leader_whose_state_machine_hangs_can_transfer_its_leadership() {
    let mut cluster = Cluster::elected(3, |config: &mut Config| config.max_uncommitted_bytes = 1);
    cluster.set_disk(1, Disk::Held);
    cluster.propose_and_settle(1, "first");
    assert!(cluster.propose(1, "refused").is_err());
    cluster.node_mut(1).transfer_leader(id(3)).unwrap();
    cluster.round();
    cluster.propose_and_settle(3, "second");
    assert_eq!(cluster.applied(3), ["first", "second"]);
}

/// The candidate may be unable to win, for example because it doesn't know of a change.
#[test]
fn a_follower_with_the_longest_timeout_does_not_grant_votes_forever() {
    for judges_progress in [true, false] {
        let mut cluster = Cluster::with_logs(&[&[1], &[1], &[1]], |config| {
            figure_2(config);
            config.imitates = (!judges_progress).then_some(raft_core::Library::Etcd);
        });
        cluster.node_mut(1).set_election_timeout(19);
        let campaigns = (10..30).any(|term| {
            cluster.step(message(2, 1, term, request_vote(at(1, 1)))).unwrap();
            cluster.ticks(1, 18);
            cluster.term(1) > term
        });
        assert!(campaigns, "judges progress: {judges_progress}");
    }
}

/// A node that can't win would campaign during the extra time, and take the next term.
#[test]
fn a_candidate_that_has_backed_off_waits_no_longer_than_usual_after_a_refusal() {
    let mut cluster = Cluster::with_logs(&[&[1], &[1], &[1]], |config| config.pre_vote = false);
    for _ in 0..2 {
        cluster.campaign(1);
    }
    let term = cluster.term(1);
    cluster.step(message(3, 1, term - 1, granted())).unwrap();
    cluster.step(message(2, 1, term, refused())).unwrap();
    cluster.ticks(1, 19);
    assert_eq!(cluster.term(1), term + 1);
}

#[test]
fn a_voter_with_a_change_to_apply_ignores_priorities() {
    let disk = crate::setups::disk_with_change(&[1, 2, 3], (raft_core::ConfChangeKind::AddLearner, 4), 2);
    let mut node = crate::node::node_on(disk, |config| config.priority = 1);
    let (me, last) = (node.id().get(), node.inspect().last_position());
    node.step(message(3, me, 5, request_vote(last))).unwrap();
    assert_eq!(node.ready().persisted_messages, [message(me, 3, 5, granted())]);
}

#[test]
fn the_first_commit_index_is_synced_even_if_it_comes_from_a_new_leader() {
    let mut node = crate::node::node_on(disk_with(&[1, 2, 3], &[1], 0), |_| {});
    node.step(message(3, node.id().get(), 1, heartbeat_with_match(1, at(1, 1)))).unwrap();
    let ready = node.ready();
    assert!(ready.soft_state.is_some() && ready.must_sync);
}
