//! How soon a failed leader is replaced, and by which voter. All nodes tick at the same moments, which splits
//! the most votes.

use std::collections::BTreeSet;

use raft_core::{Body, Config, RoleKind};

use crate::cluster::{Cluster, figure_2};
use crate::helpers::*;

const SEEDS: u64 = 12;

/// The longest timeout of a node that has a leader, in ticks.
const SHORT: usize = 13;

fn elected(voters: u64, seed: u64, configure: impl Fn(&mut Config)) -> Cluster {
    Cluster::elected(voters, |config| {
        config.seed = seed << 32;
        configure(config);
    })
}

/// Crashes node 1, and returns the leader of the very next term.
#[track_caller]
fn successor_within(cluster: &mut Cluster, ticks: usize) -> u64 {
    cluster.crash(1);
    let next = (0..ticks).find_map(|_| {
        cluster.round();
        cluster.leader()
    });
    assert_eq!(next.map(|n| cluster.term(n)), Some(2));
    next.unwrap()
}

#[test]
fn any_majority_replaces_its_leader_soon_and_without_a_split_vote() {
    for (voters, seed) in (3..=7).flat_map(|voters| (0..SEEDS).map(move |seed| (voters, seed))) {
        let mut cluster = elected(voters, seed, |_| {});
        (0..(voters - 3) / 2).for_each(|dead| cluster.crash(2 + (seed + dead) % (voters - 1)));
        successor_within(&mut cluster, SHORT);
    }
}

#[test]
fn an_outdated_voter_or_one_with_a_low_priority_delays_no_other() {
    for (seed, best) in (0..SEEDS).zip([2, 3].into_iter().cycle()) {
        let mut cluster = elected(3, seed, |config| config.priority = (config.id != id(5 - best)).into());
        assert_eq!(successor_within(&mut cluster, SHORT), best);
        let mut cluster = elected(3, seed, |_| {});
        cluster.cut_link(1, 5 - best);
        cluster.propose_and_settle(1, "x");
        assert_eq!(successor_within(&mut cluster, SHORT), best);
    }
}

#[test]
fn the_only_voter_that_can_win_asks_again_if_its_first_request_came_too_early() {
    let mut cluster = elected(3, 0, |config| config.priority = (config.id != id(3)).into());
    cluster.ticks(2, 19);
    cluster.settle();
    cluster.crash(1);
    cluster.ticks(3, 13);
    cluster.round();
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn a_voter_that_receives_nothing_delays_the_others_only_once() {
    for seed in 0..SEEDS {
        let mut cluster = elected(5, seed, |config| config.priority = (config.id.get() <= 2).into());
        cluster.crash(1);
        cluster.lose_if(|message| message.to == id(2));
        for _ in 0..SHORT + 5 {
            cluster.campaign(2);
            cluster.round();
        }
        assert!(cluster.leader().is_some(), "seed {seed}");
    }
}

#[test]
fn a_follower_that_grants_a_pre_vote_leaves_the_rival_time_to_ask_for_votes() {
    let mut cluster = elected(3, 0, |_| {});
    // Contact with a leader lets the rival have another turn in the same term.
    for _ in 0..2 {
        cluster.deliver(message(1, 2, 1, heartbeat(1)));
        cluster.node_mut(2).set_election_timeout(11);
        cluster.ticks(2, 10);
        cluster.deliver(message(3, 2, 2, pre_vote(at(1, 1))));
        cluster.ticks(2, 2);
        assert_eq!(cluster.role(2), RoleKind::Follower);
        cluster.ticks(2, 3);
        assert_eq!(cluster.role(2), RoleKind::PreCandidate);
    }
}

#[test]
fn the_groups_of_a_failed_node_spread_over_the_others() {
    let leaders = (0..200).map(|seed| successor_within(&mut elected(3, seed, |_| {}), SHORT));
    let on_second = leaders.filter(|n| *n == 2).count();
    assert!((60..=140).contains(&on_second), "{on_second} of 200");
}

#[test]
fn timeouts_are_those_of_the_paper_after_a_failed_campaign_or_without_protection_for_the_leader() {
    let timeouts = |configure: fn(&mut Config), ticks| -> BTreeSet<u32> {
        let timeout = |seed| {
            let mut cluster = elected(2, seed, configure);
            cluster.ticks(2, ticks);
            cluster.status(2).election_timeout
        };
        (0..80).map(timeout).collect()
    };
    assert_eq!(timeouts(|_| {}, 0), (10..14).collect());
    assert_eq!(timeouts(|_| {}, 13), (10..20).collect());
    assert_eq!(timeouts(|config| config.pre_vote = false, 0), (10..20).collect());
    assert_eq!(timeouts(|config| config.check_quorum = false, 0), (10..20).collect());
}

#[test]
fn short_timeouts_depose_no_leader_that_keeps_its_quorum() {
    let mut cluster = elected(3, 0, |_| {});
    cluster.cut_link(1, 2);
    let mut heartbeats = 0;
    cluster.lose_if(move |message| {
        let counts = message.to == id(3) && is_heartbeat(message);
        heartbeats += u32::from(counts);
        counts && heartbeats % 9 != 0
    });
    cluster.rounds(300);
    assert_eq!((cluster.leader(), cluster.term(1)), (Some(1), 1));
}

/// Node 1 has just won with the vote of node 2, and its first appends are in flight.
fn just_elected(second_log: &[u64]) -> Cluster {
    let mut cluster = Cluster::with_logs(&[&[1, 1, 1], second_log], figure_2);
    cluster.campaign(1);
    cluster.deliver_if(is_vote_request);
    cluster.deliver_if(is_vote_reply);
    cluster.propose(1, "first").unwrap();
    cluster
}

#[test]
fn the_first_write_of_a_leader_takes_one_round_trip() {
    let mut cluster = just_elected(&[1, 1, 1]);
    for _ in 0..2 {
        cluster.take_all().into_iter().for_each(|message| cluster.deliver(message));
    }
    assert_eq!(cluster.commit(1), 5);
}

#[test]
fn a_voter_whose_first_appends_fail_is_not_sent_the_log_from_its_start() {
    for is_unreachable in [false, true] {
        let mut cluster = just_elected(&[1, 1]);
        if is_unreachable {
            cluster.take_all();
            cluster.node_mut(1).report_unreachable(id(2));
        }
        cluster.rounds(2);
        assert_eq!(cluster.commit(1), 5);
        let is_old =
            |body: &Body| matches!(body, Body::AppendEntries(append) if append.prev.index < index(2));
        assert!(!cluster.sent.iter().any(|message| is_old(&message.body)));
    }
}

#[test]
fn a_follower_keeps_the_timeout_that_its_caller_has_chosen() {
    let mut cluster = Cluster::new(3);
    cluster.node_mut(2).set_election_timeout(19);
    cluster.elect(1);
    assert_eq!(cluster.node(2).inspect().basic_status().election_timeout, 19);
}

#[test]
fn a_follower_with_a_longer_log_leaves_a_candidate_time_to_win_without_it() {
    let mut cluster = elected(5, 0, |_| {});
    cluster.node_mut(2).set_election_timeout(12);
    cluster.ticks(2, 11);
    cluster.step(message(3, 2, 2, request_vote(at(0, 0)))).unwrap();
    cluster.ticks(2, 2);
    assert_eq!((cluster.role(2), cluster.hard_state(2).vote), (RoleKind::Follower, None));
    cluster.ticks(2, 3);
    assert_eq!(cluster.role(2), RoleKind::PreCandidate);
}

#[test]
fn a_candidate_that_keeps_failing_holds_a_follower_back_for_five_timeouts_at_most() {
    let mut cluster = elected(3, 0, |_| {});
    let campaigns = (2..70).any(|term| {
        cluster.deliver(message(3, 2, term, request_vote(at(0, 0))));
        cluster.tick(2);
        term > 20 && cluster.role(2) == RoleKind::PreCandidate
    });
    assert!(campaigns);
}
