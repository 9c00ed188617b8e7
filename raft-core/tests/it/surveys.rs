//! The evidence on which a leader that can't commit gives way to the other voters.

use raft_core::{Body, Heartbeat, Message, RoleKind};

use crate::cluster::{Cluster, asynchronous};
use crate::helpers::*;

/// Node `n` leads three voters, and its appends are lost.
fn stalled(n: u64) -> Cluster {
    let mut cluster = Cluster::with(3, asynchronous);
    cluster.elect(n);
    cluster.lose_if(is_append);
    cluster.propose(n, "stuck").unwrap();
    cluster
}

fn after_giving_way(n: u64) -> Cluster {
    let mut cluster = stalled(n);
    cluster.rounds(50);
    assert_eq!(cluster.role(n), RoleKind::Follower);
    cluster
}

fn is_survey(message: &Message) -> bool {
    matches!(&message.body, Body::Heartbeat(heartbeat) if !heartbeat.context.is_empty())
}

#[test]
fn a_leader_with_the_quorum_check_of_etcd_holds_no_survey() {
    let mut cluster = stalled(1);
    cluster.node_mut(1).reconfigure(|config| config.imitates = Some(raft_core::Library::Etcd)).unwrap();
    cluster.rounds(50);
    assert!(!cluster.sent.iter().any(is_survey));
}

#[test]
fn the_echo_of_a_node_that_knows_no_surveys_is_no_evidence() {
    let mut cluster = stalled(1);
    for _ in 0..100 {
        cluster.tick(1);
        for Message { to, body, .. } in cluster.take_all() {
            let Body::Heartbeat(Heartbeat { context, .. }) = body else { continue };
            cluster.deliver(message(to.get(), 1, 1, heartbeat_reply_with(context)));
        }
    }
    assert!(cluster.sent.iter().any(is_survey));
    assert_eq!(cluster.leader(), Some(1));
}

#[test]
fn a_node_that_gave_way_takes_part_only_in_the_surveys_of_later_leaders() {
    let note = after_giving_way(2).sent.into_iter().rfind(|it| it.to == id(1) && is_survey(it)).unwrap();
    let mut cluster = stalled(1);
    cluster.restart(1);
    cluster.step(message(2, 1, 1, Body::TimeoutNow)).unwrap();
    cluster.settle();
    cluster.rounds(50);
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Follower, 2));
    for (of_term, passed_on) in [(1, 0), (3, 2)] {
        cluster.deliver(Message { term: term(of_term), ..note.clone() });
        assert_eq!(cluster.take_all().len(), passed_on);
    }
}

#[test]
fn a_voter_that_has_lost_data_takes_part_in_no_survey() {
    let mut cluster = stalled(1);
    cluster.deliver(message(1, 2, 1, heartbeat_with_match(1, at(1, 2))));
    cluster.rounds(100);
    assert_eq!((cluster.leader(), cluster.term(1)), (Some(1), 1));
}

#[test]
fn a_quorum_that_lacks_a_commit_group_is_no_evidence() {
    let mut cluster = Cluster::elected(5, |_| {});
    let groups = (1..=5).map(id).zip([1, 1, 1, 1, 2]);
    cluster.node_mut(1).set_commit_groups(Some(groups.collect()));
    cluster.crash(5);
    cluster.propose(1, "waits").unwrap();
    cluster.rounds(60);
    assert_eq!((cluster.leader(), cluster.commit(1)), (Some(1), 1));
}

#[test]
fn the_note_of_an_unknown_node_is_passed_on_only_with_a_valid_term() {
    let mut cluster = after_giving_way(1);
    let is_relayed =
        |it: &&Message| (it.from, it.to) == (id(2), id(3)) && matches!(it.body, Body::HeartbeatReply(_));
    let note = cluster.sent.iter().find(is_relayed).unwrap().clone();
    for (of_term, is_valid) in [(1, true), (0, false), (u64::MAX, false)] {
        let result = cluster.node_mut(3).step(Message { from: id(9), term: term(of_term), ..note.clone() });
        assert_eq!(result.is_ok(), is_valid, "term {of_term}");
    }
}
