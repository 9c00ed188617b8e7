//! Protection against unnecessary elections: pre-vote (thesis §9.6), check-quorum (§6.2), and ignoring
//! candidates while the leader is active (§4.2.3).

use raft_core::{Body, CampaignError, Config, MemoryStorage, ReadMode, RoleKind, Status};

use crate::cluster::{Cluster, Disk, disk_with, figure_2};
use crate::helpers::*;

fn pre_vote_only(config: &mut Config) {
    config.check_quorum = false;
}

/// Clears the counters of a status, and the number of writes in flight.
fn without_counters(mut status: Status) -> Status {
    status.basic.counters = Default::default();
    status.basic.writes_in_flight = 0;
    status
}

// -- pre-vote

#[test]
fn a_pre_candidate_keeps_its_term_until_a_majority_would_vote_for_it() {
    let mut cluster = Cluster::with(5, pre_vote_only);
    cluster.campaign(1);
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::PreCandidate, 0));
    let asked = cluster.take_all();
    assert_eq!(asked.len(), 4);
    assert!(
        asked.iter().all(|message| is_pre_vote(message) && message.term == term(1)),
        "requests carry the next term"
    );
    cluster.step(message(2, 1, 1, pre_granted())).unwrap();
    cluster.step(message(2, 1, 1, pre_granted())).unwrap();
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::PreCandidate, 0), "two of five");
    cluster.step(message(3, 1, 1, pre_granted())).unwrap();
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Candidate, 1));
    assert_eq!(cluster.status(1).vote, Some(id(1)));
    assert!(cluster.take_all().iter().all(is_vote_request));
}

#[test]
fn votes_and_pre_votes_are_counted_separately() {
    let mut cluster = Cluster::with(3, pre_vote_only);
    cluster.campaign(1);
    cluster.step(message(2, 1, 1, pre_granted())).unwrap();
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Candidate, 1));
    cluster.step(message(3, 1, 1, pre_granted())).unwrap();
    assert_eq!(cluster.role(1), RoleKind::Candidate, "a late pre-vote isn't a vote");
    cluster.step(message(3, 1, 1, granted())).unwrap();
    assert_eq!(cluster.role(1), RoleKind::Leader);
}

#[test]
fn a_pre_vote_request_does_not_change_the_voter() {
    for (asked_term, last, answer) in [
        (2, at(1, 3), Some(pre_granted())),
        (9, at(1, 3), Some(pre_granted())),
        (2, at(1, 2), Some(pre_refused())),
        (9, at(0, 0), Some(pre_refused())),
        (1, at(1, 3), Some(pre_granted())), // its own term, in which it has not voted
    ] {
        let mut cluster = Cluster::with_logs(&[&[1, 1, 1], &[], &[]], pre_vote_only);
        cluster.ticks(1, 5);
        let before = without_counters(cluster.status(1));
        cluster.step(message(2, 1, asked_term, pre_vote(last))).unwrap();
        assert_eq!(without_counters(cluster.status(1)), before, "asked in term {asked_term} for {last}");
        let answers: Vec<Body> = cluster.take_all().into_iter().map(|message| message.body).collect();
        assert_eq!(answers, Vec::from_iter(answer), "asked in term {asked_term} for {last}");
    }
}

#[test]
fn a_pre_vote_grant_has_the_requested_term_and_a_refusal_the_voters() {
    let mut cluster = Cluster::with_logs(&[&[1, 4], &[], &[]], pre_vote_only);
    cluster.step(message(2, 1, 9, pre_vote(at(4, 2)))).unwrap();
    cluster.step(message(3, 1, 9, pre_vote(at(1, 1)))).unwrap();
    assert_eq!(cluster.take_all(), [message(1, 2, 9, pre_granted()), message(1, 3, 4, pre_refused())]);
}

#[test]
fn a_node_may_grant_several_pre_votes() {
    let mut cluster = Cluster::with(3, pre_vote_only);
    for candidate in [2, 3, 2] {
        cluster.step(message(candidate, 1, 1, pre_vote(at(0, 0)))).unwrap();
    }
    assert!(cluster.take_all().iter().all(|message| message.body == pre_granted()));
}

#[test]
fn a_node_that_has_voted_grants_pre_votes_only_for_later_terms() {
    let mut cluster = Cluster::elected(3, pre_vote_only);
    // Unlike the write of a vote, that of an entry suppresses no reply.
    cluster.set_disk(2, Disk::Held);
    cluster.propose_and_settle(1, "x");
    for t in [1, 2] {
        cluster.deliver(message(3, 2, t, pre_vote(at(1, 2))));
    }
    cluster.persist_all(2);
    let replies = [message(2, 3, 1, pre_refused_with_commit(at(1, 2))), message(2, 3, 2, pre_granted())];
    assert_eq!(cluster.take_if(|message| message.to == id(3)), replies);
}

#[test]
fn the_best_log_wins_even_from_a_lower_term() {
    // Node 3 is down. Node 2 has the highest term but not the best log, so it can't win. Node 1 can win only
    // if node 2 answers its pre-vote requests of a lower term.
    let voters = [1, 2, 3];
    let mut ahead = disk_with(&voters, &[1], 0);
    ahead.set_hard_state(hard_state(8, Some(2), 0));
    let disks =
        [(1, disk_with(&voters, &[1, 1, 5], 0)), (2, ahead), (3, MemoryStorage::new_cluster(ids(&voters)))];
    let mut cluster = Cluster::from_disks(disks, |_| {});
    cluster.crash(3);
    cluster.rounds(80);
    assert_eq!(cluster.leader(), Some(1));
    assert!(cluster.term(1) > 8);
}

#[test]
fn each_pre_election_starts_with_an_empty_tally() {
    let mut cluster = Cluster::with(5, pre_vote_only);
    for voter in [2, 3, 4] {
        cluster.campaign(1);
        cluster.step(message(voter, 1, 1, pre_granted())).unwrap();
        assert_eq!(cluster.role(1), RoleKind::PreCandidate);
    }
    // Refusals are cleared too. Otherwise a node that asked too early could never win.
    cluster.step(message(5, 1, 0, pre_refused())).unwrap_err();
    let mut cluster = Cluster::with_logs(&[&[1], &[1], &[1]], pre_vote_only);
    cluster.campaign(1);
    cluster.step(message(2, 1, 1, pre_refused())).unwrap();
    cluster.campaign(1);
    cluster.step(message(2, 1, 2, pre_granted())).unwrap();
    assert_eq!(cluster.role(1), RoleKind::Candidate);
}

#[test]
fn a_pre_vote_granted_for_an_earlier_term_does_not_count() {
    let mut cluster = Cluster::with_logs(&[&[1], &[1], &[1]], pre_vote_only);
    cluster.campaign(1);
    // Node 2's grant for term 2 is in flight when node 1 learns of term 4.
    cluster.step(message(3, 1, 4, refused())).unwrap();
    cluster.campaign(1);
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::PreCandidate, 4));
    for late in [2, 4, 6] {
        cluster.step(message(2, 1, late, pre_granted())).unwrap();
        assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::PreCandidate, 4), "it asks for term 5");
    }
    cluster.step(message(2, 1, 5, pre_granted())).unwrap();
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Candidate, 5));
}

#[test]
fn a_node_returning_from_isolation_does_not_depose_the_leader() {
    for (configure, protected) in
        [(figure_2 as fn(&mut Config), false), (pre_vote_only, true), (|_| {}, true)]
    {
        // The offset varies the phase between the timers of both sides.
        for phase in 0..25 {
            let mut cluster = Cluster::elected(3, configure);
            cluster.isolate(3);
            cluster.rounds(40 + phase);
            assert_eq!(cluster.term(3) > 1, !protected, "only without pre-vote its term increases");
            cluster.heal();
            cluster.rounds(30);
            if protected {
                assert_eq!((cluster.leader(), cluster.term(1), cluster.term(3)), (Some(1), 1, 1));
                assert_eq!(cluster.node(3).leader(), Some(id(1)));
            } else {
                assert!(cluster.leader().is_some() && cluster.term(1) > 1);
            }
        }
    }
}

#[test]
fn a_node_stuck_at_a_higher_term_can_rejoin() {
    // Without pre-vote, but with check-quorum, all nodes ignore node 3's campaigns. It can still reply to the
    // leader with its higher term.
    let mut cluster = Cluster::elected(3, |config| config.pre_vote = false);
    cluster.isolate(3);
    cluster.rounds(40);
    let stuck = cluster.term(3);
    assert!(stuck > 1);
    cluster.heal();
    cluster.rounds(60);
    assert!(cluster.term(1) >= stuck && cluster.leader().is_some());
    assert!(cluster.numbers().iter().all(|n| cluster.term(*n) == cluster.term(1)));
}

#[test]
fn pre_vote_or_check_quorum_alone_makes_a_node_tell_a_stale_leader_its_term() {
    for settings in [(true, false), (false, true)] {
        let mut cluster =
            Cluster::with_logs(&[&[3], &[]], |config| (config.pre_vote, config.check_quorum) = settings);
        cluster.deliver(message(2, 1, 2, heartbeat(0)));
        assert_eq!(cluster.take_all(), [message(1, 2, 3, accepted(0))]);
    }
}

#[test]
fn a_node_that_cannot_receive_does_not_block_elections() {
    // Node 3 can send but not receive, and the leader is down.
    let mut cluster = Cluster::with_logs(&[&[1, 1], &[1, 1], &[1, 1], &[1, 1], &[1, 1]], pre_vote_only);
    for n in [1, 2, 4, 5] {
        cluster.cut_one_way(n, 3);
    }
    cluster.crash(4);
    for _ in 0..20 {
        cluster.node_mut(3).campaign().unwrap();
        cluster.rounds(2);
    }
    assert!(cluster.leader().is_some_and(|leader| leader != 3));
}

// -- check-quorum

/// Ticks the leader `n` until it steps down. Returns the number of ticks.
fn ticks_until_it_steps_down(cluster: &mut Cluster, n: u64) -> u32 {
    (1..=100)
        .find(|_| {
            cluster.tick(n);
            cluster.role(n) != RoleKind::Leader
        })
        .expect("the leader never steps down")
}

#[test]
fn a_leader_steps_down_within_an_election_timeout_without_a_quorum() {
    for phase in 0..10 {
        let mut cluster = Cluster::elected(3, |_| {});
        cluster.rounds(10 + phase);
        cluster.isolate(1);
        assert_eq!(ticks_until_it_steps_down(&mut cluster, 1), 10);
        assert_eq!((cluster.node(1).leader(), cluster.term(1)), (None, 1), "in the same term");
        assert!(cluster.status(1).progress.is_empty());
    }
}

#[test]
fn an_isolated_new_leader_steps_down_within_an_election_timeout() {
    let mut cluster = Cluster::new(3);
    cluster.elect_among(&[1, 2, 3]);
    let leader = cluster.leader().unwrap();
    cluster.isolate(leader);
    assert!(ticks_until_it_steps_down(&mut cluster, leader) <= 10);
}

#[test]
fn an_isolated_leader_steps_down_on_time_between_two_heartbeats() {
    let mut cluster = Cluster::elected(3, |config| config.heartbeat_ticks = 4);
    cluster.ticks(1, 3);
    cluster.propose_and_settle(1, "x");
    cluster.isolate(1);
    // Heartbeats would be due 9 and 13 ticks from now.
    assert_eq!(ticks_until_it_steps_down(&mut cluster, 1), 10);
}

#[test]
fn with_one_quorum_check_per_timeout_stepping_down_takes_up_to_two() {
    // Each check covers the time since the previous one. So the leader steps down at the end of the first
    // interval in which no peer was active, one to two election timeouts after the last reply.
    for phase in 0..10 {
        let mut cluster = Cluster::elected(3, |config| config.check_quorum_each_tick = false);
        cluster.rounds(10 + phase);
        let elapsed_in_this_interval = cluster.status(1).election_elapsed;
        cluster.isolate(1);
        assert_eq!(ticks_until_it_steps_down(&mut cluster, 1), 20 - elapsed_in_this_interval);
        assert_eq!((cluster.node(1).leader(), cluster.term(1)), (None, 1), "in the same term");
    }
}

#[test]
fn a_leader_with_only_active_learners_steps_down() {
    let mut cluster = Cluster::of(&[1, 2, 3], &[4, 5, 6], |_| {});
    cluster.elect(1);
    for voter in [2, 3] {
        cluster.cut_link(1, voter);
    }
    cluster.rounds(21);
    assert_ne!(cluster.role(1), RoleKind::Leader, "active learners don't count");
}

#[test]
fn inactive_learners_do_not_depose_a_leader() {
    let mut cluster = Cluster::of(&[1], &[2, 3, 4], |_| {});
    cluster.ticks(1, 20);
    for learner in [2, 3, 4] {
        cluster.crash(learner);
    }
    cluster.rounds(50);
    assert_eq!((cluster.leader(), cluster.term(1)), (Some(1), 1));
}

// -- ignoring candidates

#[test]
fn a_follower_of_an_active_leader_ignores_campaigns_for_an_election_timeout() {
    for body in [request_vote(at(9, 9)), pre_vote(at(9, 9))] {
        let mut cluster = Cluster::elected(3, |_| {});
        cluster.rounds(3);
        cluster.ticks(2, 9);
        let before = cluster.status(2);
        cluster.step(message(3, 2, 5, body.clone())).unwrap();
        assert_eq!(
            without_counters(cluster.status(2)),
            without_counters(before),
            "no reply, and the same term"
        );
        assert_eq!(cluster.take_all(), []);
        cluster.tick(2);
        cluster.take_all();
        cluster.step(message(3, 2, 5, body)).unwrap();
        assert_eq!(cluster.take_all().len(), 1, "it replies after ten ticks");
    }
}

#[test]
fn a_leader_ignores_campaigns() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.step(message(3, 1, 5, request_vote(at(9, 9)))).unwrap();
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Leader, 1));
}

#[test]
fn a_partial_partition_does_not_depose_a_leader_with_a_quorum() {
    // Nodes 1 and 3 can reach only node 2. If node 2 didn't ignore candidates, they would depose each other
    // forever.
    for pre_vote in [false, true] {
        let mut cluster = Cluster::elected(3, |config| config.pre_vote = pre_vote);
        cluster.cut_link(1, 3);
        cluster.rounds(200);
        assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Leader, 1));
    }
}

/// Nodes 2, 3 and 4 are connected. Node 2 also hears from the old leader, and doesn't vote until that steps
/// down.
#[test]
fn a_leader_that_reaches_one_node_of_a_connected_majority_is_replaced() {
    let mut cluster = Cluster::elected(5, |_| {});
    cluster.isolate(5);
    cluster.cut_link(1, 3);
    cluster.cut_link(1, 4);
    let leader = cluster.elect_among(&[2, 3, 4]);
    cluster.propose_and_settle(leader, "a");
    assert_eq!(cluster.applied(leader), ["a"]);
}

#[test]
fn a_node_bound_by_a_lease_refuses_to_campaign() {
    let mut cluster = Cluster::elected(3, |config| config.lease_reads = true);
    cluster.read(1, "r", ReadMode::Lease).unwrap();
    cluster.settle();
    assert!(matches!(cluster.node_mut(2).campaign(), Err(CampaignError::BoundByLease)));
    cluster.ticks(2, 9);
    assert!(matches!(cluster.node_mut(2).campaign(), Err(CampaignError::BoundByLease)));
    cluster.tick(2);
    cluster.node_mut(2).campaign().unwrap();
}

/// A learner can't campaign, so only its replies can tell the leader about the higher term.
#[test]
fn a_learner_at_a_higher_term_can_rejoin() {
    let mut cluster = Cluster::of(&[1, 2, 3], &[4], figure_2);
    cluster.elect(1);
    cluster.rounds(2);
    cluster.step(message(3, 4, 7, request_vote(at(0, 0)))).unwrap();
    assert_eq!(cluster.term(4), 7);
    cluster.take_all();
    cluster.elect_among(&[1, 2, 3]);
    cluster.rounds(30);
    let leader = cluster.leader().unwrap();
    cluster.propose(leader, "x").unwrap();
    cluster.rounds(2);
    assert_eq!(cluster.applied(4), ["x"]);
}
