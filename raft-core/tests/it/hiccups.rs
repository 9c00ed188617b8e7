//! Outages of about an election timeout, after which the leader is still there.

use raft_core::{Body, Config, RoleKind};

use crate::cluster::Cluster;
use crate::helpers::*;

/// Node 1 has stepped down and asks for pre-votes. Its followers have just heard from it.
fn after_lost_replies(configure: fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::elected(3, configure);
    cluster.rounds(30);
    lose_replies(&mut cluster);
    cluster
}

fn lose_replies(cluster: &mut Cluster) {
    while cluster.role(1) == RoleKind::Leader {
        (1..=3).for_each(|n| cluster.tick(n));
        cluster.settle_without(|message| message.to == id(1));
    }
}

#[test]
fn a_leader_that_loses_its_quorum_again_soon_lets_the_others_go_first() {
    for (ticks, leader) in [(50, None), (300, Some(1))] {
        let mut cluster = after_lost_replies(|_| {});
        cluster.rounds(ticks);
        lose_replies(&mut cluster);
        cluster.round();
        assert_eq!(cluster.leader(), leader, "after {ticks} ticks");
    }
}

#[test]
fn a_leader_that_has_lost_its_quorum_is_back_with_the_next_tick() {
    let mut cluster = after_lost_replies(|_| {});
    cluster.round();
    assert_eq!((cluster.leader(), cluster.term(1)), (Some(1), 2));
}

#[test]
fn followers_without_the_order_of_succession_elect_a_leader_after_their_timeout() {
    let mut cluster = after_lost_replies(|config| {
        config.imitates = (config.id != id(1)).then_some(raft_core::Library::Etcd)
    });
    cluster.rounds(5);
    assert_eq!(cluster.leader(), None);
    cluster.rounds(6);
    assert!(cluster.leader().is_some());
}

#[test]
fn a_leader_that_receives_nothing_is_replaced_although_it_keeps_asking() {
    let mut cluster = after_lost_replies(|_| {});
    cluster.lose_if(|message| message.to == id(1));
    cluster.rounds(13);
    assert!(matches!(cluster.leader(), Some(2 | 3)));
    cluster.rounds(200);
    assert_eq!(cluster.term(2), 2);
}

#[test]
fn a_leader_that_a_failed_candidate_deposes_is_back_with_the_next_tick() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.rounds(30);
    cluster.deliver(message(1, 3, 1, Body::TimeoutNow));
    cluster.take_all();
    cluster.rounds(2);
    assert_eq!((cluster.leader(), cluster.term(1)), (Some(1), 3));
}

#[test]
fn a_request_from_before_the_election_of_the_leader_is_ignored() {
    let mut cluster = Cluster::elected(3, |_| {});
    for request in [pre_vote(at(0, 0)), request_vote(at(0, 0))] {
        cluster.deliver(message(1, 2, 2, request));
        assert_eq!((cluster.take_all(), cluster.term(2)), (Vec::new(), 1));
    }
}

#[test]
fn an_outage_of_all_links_costs_its_own_length() {
    for length in 8..60 {
        let mut cluster = Cluster::elected(3, |config| config.seed = length << 32);
        cluster.rounds(30);
        for _ in 0..length {
            (1..=3).for_each(|n| cluster.tick(n));
            cluster.take_all();
        }
        cluster.rounds(2);
        assert!(cluster.leader().is_some(), "after {length} ticks");
    }
}

#[test]
fn in_a_long_outage_a_node_asks_once_in_each_timeout() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.ticks(1, 200);
    cluster.take_all();
    cluster.ticks(1, 1_000);
    assert!((100..=200).contains(&cluster.take_all().len()));
}

#[test]
fn a_candidate_that_cannot_win_delays_the_old_leader_only_briefly() {
    let mut cluster = after_lost_replies(|_| {});
    cluster.tick(1);
    cluster.deliver(message(3, 1, 2, request_vote(at(0, 0))));
    cluster.take_all();
    cluster.rounds(5);
    assert_eq!(cluster.leader(), Some(1));
}

#[test]
fn a_lease_binds_the_followers_also_against_their_own_leader() {
    let mut cluster = Cluster::elected(3, crate::cluster::leases);
    cluster.read(1, "r", raft_core::ReadMode::Lease).unwrap();
    cluster.rounds(2);
    cluster.deliver(message(1, 2, 2, request_vote(at(1, 1))));
    assert_eq!(cluster.term(2), 1);
}

#[test]
fn a_leader_that_receives_no_heartbeat_replies_does_not_keep_coming_back() {
    let mut cluster = after_lost_replies(|_| {});
    cluster.lose_if(|message| message.to == id(1) && is_heartbeat_reply(message));
    cluster.rounds(100);
    assert!(matches!(cluster.leader(), Some(2 | 3)));
}
