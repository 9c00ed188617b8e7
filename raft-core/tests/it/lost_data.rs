//! Nodes that restart without entries that they had acknowledged, because the disk was replaced or lost
//! writes.

use raft_core::{
    AppendEntriesReply, Body, CampaignError, Config, DataLoss, Heartbeat, MemoryStorage, RawNode,
    ReadIndexReply, RoleKind, Standing, VoteReply,
};

use crate::cluster::{Cluster, disk_with, figure_2};
use crate::helpers::*;

/// Node 3 of three has acknowledged all entries, then restarts with an empty disk.
fn wiped() -> Cluster {
    let mut cluster = Cluster::elected(3, figure_2);
    for command in ["a", "b", "c"] {
        cluster.propose(1, command).unwrap();
        cluster.settle();
    }
    assert_eq!(cluster.peer(1, 3).match_index, index(4));
    cluster.wipe(3, MemoryStorage::new_cluster(ids(&[1, 2, 3])));
    cluster
}

/// Delivers a heartbeat to node 3, which reveals the loss, and holds back what it replies.
fn reveal(cluster: &mut Cluster, leader: u64) {
    cluster.tick(leader);
    cluster.deliver_if(|message| message.to == id(3));
    cluster.take_all();
}

#[test]
fn a_heartbeat_reveals_the_loss_and_the_leader_restores_the_log() {
    let mut cluster = wiped();
    assert_eq!(cluster.status(3).lost, None, "no leader has contacted it yet");
    cluster.tick(1);
    cluster.deliver_if(|message| message.to == id(3));
    let lost = cluster.status(3).lost.unwrap();
    assert_eq!((lost.acknowledged, lost.last), (index(4), index(0)));
    assert_eq!(cluster.status(3).leader, cluster.status(1).leader, "it follows the leader nevertheless");
    cluster.rounds(3);
    assert_eq!((cluster.status(3).lost, cluster.status(3).standing), (None, Standing::Full));
    assert_eq!(cluster.log_terms(3), cluster.log_terms(1));
    cluster.crash(2);
    cluster.propose_and_settle(1, "e");
    assert_eq!(cluster.commit(1), cluster.last(1), "the acknowledgement of node 3 counts again");
}

#[test]
fn a_peer_that_reports_a_loss_counts_as_active() {
    let mut cluster = Cluster::elected(2, |_| {});
    cluster.ticks(1, 5);
    cluster.deliver(message(2, 1, 1, Body::AppendEntriesReply(AppendEntriesReply::LOST)));
    assert!(cluster.peer(1, 2).recently_active);
    cluster.ticks(1, 9);
    assert_eq!(cluster.role(1), RoleKind::Leader);
}

#[test]
fn a_provisional_acceptance_after_an_unnoticed_loss_commits_nothing() {
    let mut cluster = Cluster::elected(3, figure_2);
    cluster.propose(1, "x").unwrap();
    let reply = AppendEntriesReply::AcceptedProvisionally { index: index(2) };
    cluster.node_mut(1).step(message(2, 1, 1, Body::AppendEntriesReply(reply))).unwrap();
    assert_eq!((cluster.peer(1, 2).match_index, cluster.commit(1)), (index(2), 1));
}

#[test]
fn a_wiped_node_votes_provisionally_and_does_not_campaign() {
    let mut cluster = wiped();
    reveal(&mut cluster, 1);
    assert!(matches!(cluster.node_mut(3).campaign(), Err(CampaignError::CatchingUp)));
    cluster.isolate(3);
    cluster.ticks(3, 100);
    assert_eq!(cluster.role(3), RoleKind::Follower);
    cluster.heal();
    // Its vote for a candidate with an empty log counts only if all voters agree.
    cluster.step(message(2, 3, 7, request_vote(at(0, 0)))).unwrap();
    let replies = cluster.take_if(|message| message.from == id(3));
    assert_eq!(replies.len(), 1);
    assert_eq!(replies[0].body, Body::RequestVoteReply(VoteReply::Provisional));
}

/// If node 3 forgot the loss in a restart, it could elect a leader without the committed entries.
#[test]
fn a_loss_is_remembered_across_restarts_until_it_is_repaired() {
    let mut cluster = Cluster::with(3, figure_2);
    cluster.elect(2);
    cluster.rounds(1);
    cluster.isolate(1);
    for command in ["a", "b", "c"] {
        cluster.propose(2, command).unwrap();
        cluster.settle();
    }
    cluster.wipe(3, MemoryStorage::new_cluster(ids(&[1, 2, 3])));
    reveal(&mut cluster, 2);
    assert!(cluster.status(3).lost.is_some());
    cluster.crash_and_restart(3);
    assert_eq!(cluster.status(3).standing, Standing::CatchingUp);

    // Only node 2 has all entries, and it is down. Node 1 gets a vote from node 3 that doesn't count without
    // node 2's.
    cluster.crash(2);
    cluster.heal();
    cluster.campaign(1);
    cluster.settle();
    assert_eq!(cluster.role(1), RoleKind::Candidate);

    cluster.restart(2);
    cluster.elect_among(&[2]);
    cluster.rounds(3);
    assert_eq!((cluster.status(3).lost, cluster.last(3)), (None, cluster.last(2)));
    cluster.crash_and_restart(3);
    assert_eq!(cluster.status(3).standing, Standing::Full, "the repair is remembered too");
}

#[test]
fn a_loss_is_reported_once_and_stored_in_the_hard_state() {
    let mut node =
        RawNode::builder(Config::new(id(3), 0)).start(MemoryStorage::new_cluster(ids(&[1, 2, 3]))).unwrap();
    let report = |node: &mut RawNode<MemoryStorage>| {
        let ready = node.ready();
        let catches_up = ready.hard_state.map(|hard_state| hard_state.catching_up);
        assert!(ready.must_sync || catches_up != Some(true));
        assert!(!node.has_ready());
        let lost = ready.data_loss;
        node.storage_mut().persist(&ready).unwrap();
        node.advance(ready).unwrap();
        (lost, catches_up)
    };
    let loss = |acknowledged| Some(DataLoss { acknowledged: index(acknowledged), last: index(0) });
    node.step(message(1, 3, 2, heartbeat_with_match(0, at(2, 4)))).unwrap();
    assert_eq!(report(&mut node), (loss(4), Some(true)));
    node.step(message(1, 3, 2, heartbeat_with_match(0, at(2, 4)))).unwrap();
    assert_eq!(report(&mut node), (None, None), "the same loss isn't reported again");
    node.step(message(1, 3, 2, heartbeat_with_match(0, at(2, 5)))).unwrap();
    assert_eq!(report(&mut node), (loss(5), None));
    node.step(message(2, 3, 3, append(at(0, 0), entries(1, &[1, 1, 2, 2]), 2))).unwrap();
    let ready = node.ready();
    let Some(Body::ReadIndex(question)) = ready.messages.first().map(|message| &message.body) else {
        panic!("the node doesn't ask the new leader for the commit index: {ready:?}")
    };
    let answer = ReadIndexReply { id: 0, context: question.context.clone(), index: index(5) };
    node.storage_mut().persist(&ready).unwrap();
    node.advance(ready).unwrap();
    // A reply without an id belongs to the request only if it has its context.
    node.step(message(2, 3, 3, read_reply(0, "another read", 99))).unwrap();
    node.step(message(2, 3, 3, Body::ReadIndexReply(answer))).unwrap();
    assert_eq!(node.inspect().basic_status().standing, Standing::CatchingUp, "index 5 is missing");
    node.step(message(2, 3, 3, append(at(2, 4), entries(5, &[3]), 5))).unwrap();
    assert_eq!(report(&mut node), (None, Some(false)));
}

/// A leader that has compacted the entry it counts on doesn't know the entry's term. The follower may have a
/// different entry there.
#[test]
fn a_heartbeat_without_a_known_match_term_commits_nothing() {
    for (match_position, commit) in [(at(0, 2), 0), (at(1, 2), 2), (at(0, 0), 2)] {
        let mut node = RawNode::builder(Config::new(id(3), 0))
            .start(MemoryStorage::new_cluster(ids(&[1, 2, 3])))
            .unwrap();
        node.step(message(1, 3, 1, append(at(0, 0), entries(1, &[1, 1]), 0))).unwrap();
        let heartbeat = Heartbeat { commit: index(2), match_position, ..Heartbeat::default() };
        node.step(message(2, 3, 2, Body::Heartbeat(heartbeat))).unwrap();
        assert_eq!(node.commit_index(), index(commit), "{match_position}");
    }
}

/// The rule above must not delay healthy followers until a snapshot arrives.
#[test]
fn a_node_with_full_standing_takes_over_the_commit_index_of_every_heartbeat() {
    let mut cluster = Cluster::from_disks([(1, disk_with(&[1, 2, 3], &[1, 1], 0))], figure_2);
    cluster.step(message(2, 1, 1, heartbeat_with_match(2, at(0, 2)))).unwrap();
    assert_eq!(cluster.commit(1), 2);
}

/// Node 1 leads term 1 and has many entries that no other node received. Node 2 leads term 2 and counts on
/// node 3, which is wiped. Node 1 is the first to contact it.
#[test]
fn entries_from_a_stale_leader_do_not_hide_a_loss() {
    let mut cluster = Cluster::with(3, figure_2);
    cluster.campaign(1);
    cluster.deliver_if(is_vote_request);
    cluster.deliver_if(is_vote_reply);
    cluster.isolate(1);
    cluster.settle();
    cluster.propose_all(1, &["a", "b", "c", "d"]);
    cluster.settle();
    cluster.elect(2);
    cluster.propose_and_settle(2, "y");
    assert_eq!(cluster.commit(2), 2);
    cluster.wipe(3, MemoryStorage::new_cluster(ids(&[1, 2, 3])));
    cluster.heal();
    cluster.cut_link(1, 2);
    cluster.cut_link(2, 3);
    cluster.lose_if(|message| message.from == id(3) && is_append_reply(message));
    for _ in 0..3 {
        cluster.tick(1);
        cluster.settle();
    }
    assert_eq!(cluster.log_terms(3), [1; 6], "longer than the log that node 2 counts on");
    cluster.heal();
    cluster.lose_if(|_| false);
    cluster.cut_link(1, 3);
    reveal(&mut cluster, 2);
    assert_eq!(cluster.status(3).lost.map(|lost| lost.acknowledged), Some(index(2)));
    assert_eq!(cluster.commit(3), 0, "its log lacks the committed entry");
}
