//! Log replication: the rules for AppendEntries in figure 2 (§5.3), and for commits (§5.4.2).

use raft_core::proto::AppendEntriesReply;
use raft_core::{Body, MemoryStorage, Message, PeerState, RoleKind};

use crate::cluster::{Cluster, Disk, asynchronous, disk_with, figure_2};
use crate::helpers::*;
use crate::setups::follower;

/// Sends node 1 an append in term `now`, and returns its reply.
fn ask(cluster: &mut Cluster, now: u64, body: Body) -> Body {
    cluster.step(message(2, 1, now, body)).unwrap();
    let mut answers = cluster.take_all();
    assert_eq!(answers.len(), 1);
    answers.remove(0).body
}

// -- the receiver's rules

#[test]
fn an_append_of_a_lower_term_changes_nothing() {
    let mut cluster = follower(&[1, 1], 0, 3);
    cluster.step(message(3, 1, 2, append(at(1, 1), entries(2, &[2, 2]), 2))).unwrap();
    assert_eq!(cluster.log_terms(1), [1, 1]);
    assert_eq!((cluster.commit(1), cluster.node(1).leader()), (0, Some(id(2))));
}

#[test]
fn an_append_of_a_lower_term_is_answered_with_the_higher_term() {
    let mut cluster = Cluster::from_disks([(1, disk_with(&[1, 2, 3], &[3], 0))], |_| {});
    for body in [append(at(0, 0), entries(1, &[2]), 0), heartbeat(0)] {
        cluster.step(message(2, 1, 2, body)).unwrap();
        assert_eq!(cluster.take_all(), [message(1, 2, 3, accepted(0))], "the reply acknowledges nothing");
    }
}

#[test]
fn an_append_is_refused_if_the_previous_entry_does_not_match() {
    let mut cluster = follower(&[1, 1, 2], 0, 5);
    for (prev, hint) in [
        (at(1, 3), at(1, 2)), // the entry has another term
        (at(3, 3), at(2, 3)),
        (at(5, 9), at(2, 3)), // the log is too short
        (at(1, 9), at(1, 2)),
    ] {
        let answer = ask(&mut cluster, 5, append(prev, entries(prev.index.get() + 1, &[5]), 9));
        assert_eq!(answer, rejected(prev.index.get(), hint));
        assert_eq!((cluster.log_terms(1), cluster.commit(1)), (vec![1, 1, 2], 0), "nothing changes");
    }
}

#[test]
fn the_commit_index_does_not_exceed_the_last_new_entry() {
    // The leader doesn't have entries 4 to 6.
    let mut cluster = follower(&[1, 1, 1, 2, 2, 2], 0, 3);
    assert_eq!(ask(&mut cluster, 3, append(at(1, 2), entries(3, &[]), 6)), accepted(2));
    assert_eq!(cluster.commit(1), 2, "an empty append confirms only the previous entry");
    assert_eq!(ask(&mut cluster, 3, append(at(1, 2), entries(3, &[1]), 6)), accepted(3));
    assert_eq!(cluster.commit(1), 3);
    ask(&mut cluster, 3, append(at(1, 3), entries(4, &[3, 3]), 4));
    assert_eq!(cluster.commit(1), 4, "the commit index doesn't exceed the leader's");
}

#[test]
fn the_commit_index_never_decreases() {
    let mut cluster = follower(&[1, 1, 1], 0, 1);
    cluster.step(message(2, 1, 1, append(at(1, 3), entries(4, &[]), 3))).unwrap();
    assert_eq!(cluster.commit(1), 3);
    for body in [append(at(1, 3), entries(4, &[]), 1), heartbeat(1), append(at(0, 0), entries(1, &[1]), 1)] {
        cluster.step(message(2, 1, 1, body)).unwrap();
        assert_eq!(cluster.commit(1), 3);
    }
}

#[test]
fn an_append_before_the_commit_index_is_answered_with_the_commit_index() {
    let mut cluster = follower(&[1, 1, 1, 1], 3, 1);
    assert_eq!(ask(&mut cluster, 1, append(at(1, 1), entries(2, &[1]), 9)), accepted(3));
    assert_eq!(cluster.commit(1), 3);
}

#[test]
fn an_entry_is_acknowledged_only_when_it_is_durable() {
    let mut cluster = follower(&[], 0, 1);
    cluster.set_disk(1, Disk::Held);
    cluster.step(message(2, 1, 1, append(at(0, 0), entries(1, &[1]), 0))).unwrap();
    cluster.step(message(2, 1, 1, append(at(1, 1), entries(2, &[1]), 0))).unwrap();
    assert_eq!(cluster.take_all(), []);
    cluster.persist_one(1);
    assert_eq!(cluster.take_all(), [message(1, 2, 1, accepted(1))]);
    cluster.persist_one(1);
    assert_eq!(cluster.take_all(), [message(1, 2, 1, accepted(2))]);
}

// -- the leader

#[test]
fn a_new_leader_starts_its_term_with_an_empty_entry() {
    let mut cluster = Cluster::with_logs(&[&[1, 1], &[1, 1], &[1, 1]], figure_2);
    cluster.elect(1);
    assert_eq!(cluster.log_terms(2), [1, 1, 2]);
    assert_eq!(cluster.commit(2), 3, "it commits all earlier entries");
    assert!(cluster.slot(2).applied[2].payload.is_empty());
}

#[test]
fn a_new_leader_resets_the_progress_of_all_peers() {
    let mut cluster = Cluster::elected(5, figure_2);
    cluster.propose_and_settle(1, "x");
    assert_eq!(cluster.peer(1, 2).match_index, index(2));
    cluster.elect(2);
    cluster.campaign(1);
    cluster.deliver_if(is_vote_request);
    cluster.deliver_if(is_vote_reply);
    assert_eq!(cluster.role(1), RoleKind::Leader);
    for peer in [2, 3, 4, 5] {
        let known = cluster.peer(1, peer);
        // Nodes 2 and 3 have completed the quorum, so they get a pipeline at once.
        let (state, sent) = if peer <= 3 { (PeerState::Replicate, 1) } else { (PeerState::Probe, 0) };
        assert_eq!((known.match_index, known.state), (index(0), state));
        assert_eq!(known.next_index, index(cluster.last(1) + sent), "the leader tries the end of its log");
    }
    cluster.settle();
}

#[test]
fn a_leader_sends_entries_before_they_are_durable_and_counts_itself_after() {
    for configure in [figure_2, asynchronous] {
        let mut cluster = Cluster::elected(3, configure);
        cluster.set_disk(1, Disk::Held);
        cluster.propose(1, "x").unwrap();
        assert_eq!(cluster.network.iter().filter(|message| has_entries(message)).count(), 2);
        cluster.cut_link(1, 3);
        cluster.settle();
        assert_eq!((cluster.last(2), cluster.commit(1)), (2, 1), "only one of three copies is durable");
        cluster.persist_all(1);
        assert_eq!(cluster.commit(1), 2);
    }
}

#[test]
fn a_heartbeat_commits_only_entries_that_the_receiver_has_acknowledged() {
    let mut cluster = Cluster::elected(3, figure_2);
    cluster.isolate(3);
    cluster.propose_all(1, &["x"; 5]);
    cluster.settle();
    cluster.heal();
    cluster.tick(1);
    let commit = |message: &Message| match &message.body {
        Body::Heartbeat(heartbeat) => Some((message.to.get(), heartbeat.commit.get())),
        _ => None,
    };
    assert_eq!(cluster.network.iter().filter_map(commit).collect::<Vec<_>>(), [(2, 6), (3, 1)]);
}

// -- figure 7

#[test]
fn the_followers_of_figure_7_converge_after_at_most_one_rejection() {
    let leader = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
    let logs: [&[u64]; 7] = [
        &leader,
        &leader[..9],                          // a
        &leader[..4],                          // b
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],    // c
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7], // d
        &[1, 1, 1, 4, 4, 4, 4],                // e
        &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],    // f
    ];
    let mut cluster = Cluster::with_logs(&logs, figure_2);
    cluster.step(message(5, 1, 7, refused())).unwrap(); // tells node 1 about term 7, so that it leads in term 8
    cluster.elect(1);
    assert_eq!(cluster.term(1), 8);
    let mut expected = leader.to_vec();
    expected.push(8);
    for n in cluster.numbers() {
        assert_eq!(cluster.log_terms(n), expected, "node {n}");
        assert_eq!(cluster.commit(n), 11);
    }
    let rejections = |n: u64| {
        let rejection = |message: &&Message| {
            matches!(message.body, Body::AppendEntriesReply(AppendEntriesReply::Rejected { .. }))
                && message.from == id(n)
        };
        cluster.sent.iter().filter(rejection).count()
    };
    assert_eq!(
        (2..=7).map(rejections).collect::<Vec<_>>(),
        [1, 1, 0, 0, 1, 1],
        "a rejection skips a whole term"
    );
    // The second append starts where the logs agree, so no entry is sent twice.
    let second_try = |n: u64| {
        let prev = |message: &Message| match &message.body {
            Body::AppendEntries(append) if message.to == id(n) => Some(append.prev),
            _ => None,
        };
        cluster.sent.iter().filter_map(prev).nth(1).unwrap()
    };
    assert_eq!([2, 3, 6, 7].map(second_try), [at(6, 9), at(4, 4), at(4, 5), at(1, 3)]);
}

// -- figure 8

/// Figure 8 (c). Node 1 leads in term 4. Nodes 1 and 2 have an entry of term 2, and node 5 has a different
/// one of term 3.
fn figure_8() -> Cluster {
    let voters = [1, 2, 3, 4, 5];
    let logs: [&[u64]; 5] = [&[1, 2], &[1, 2], &[1], &[1], &[1, 3]];
    let disks = voters.into_iter().zip(logs).map(|(n, terms)| {
        let mut disk = disk_with(&voters, terms, 0);
        disk.set_hard_state(hard_state(3, Some(5), 0));
        (n, disk)
    });
    let mut cluster = Cluster::from_disks(disks, |config| {
        figure_2(config);
        config.max_message_bytes = 0; // one entry per message
    });
    cluster.crash(5);
    cluster.campaign(1);
    cluster.deliver_if(is_vote_request);
    cluster.deliver_if(is_vote_reply);
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Leader, 4));
    cluster
}

#[test]
fn figure_8_an_old_entry_on_a_majority_is_not_committed() {
    let mut cluster = figure_8();
    // Entries of term 4 are lost, and the entry of term 2 arrives.
    let of_term_4 = |message: &Message| matches!(&message.body, Body::AppendEntries(append) if append.entries.iter().any(|e| e.term == term(4)));
    cluster.lose_if(of_term_4);
    let lost = cluster.take_if(of_term_4);
    for to in [3, 4] {
        // The first probe was lost. These replies make the leader send the missing entry.
        cluster.step(message(to, 1, 4, rejected(2, at(1, 1)))).unwrap();
    }
    drop(lost);
    cluster.settle();
    assert_eq!(
        [1, 2, 3, 4].map(|n| cluster.log_terms(n)[1]),
        [2, 2, 2, 2],
        "four of five nodes have the entry"
    );
    assert_eq!([3, 4].map(|n| cluster.peer(1, n).match_index), [index(2), index(2)], "the leader knows that");
    assert_eq!(cluster.commit(1), 0, "an entry of an earlier term isn't committed by counting copies");

    // (d) Node 5 wins with the votes of these nodes, and overwrites the entry.
    cluster.crash(1);
    cluster.heal();
    cluster.restart(5);
    cluster.step(message(2, 5, 4, refused())).unwrap();
    cluster.elect(5);
    cluster.restart(1);
    cluster.rounds(3);
    for n in 1..=5 {
        assert_eq!(cluster.log_terms(n), [1, 3, 5]);
    }
}

#[test]
fn figure_8_an_entry_of_the_current_term_commits_earlier_ones() {
    let mut cluster = figure_8();
    cluster.settle();
    // (e) Node 5 can't win any more.
    assert_eq!((cluster.commit(1), cluster.log_terms(3)), (3, vec![1, 2, 4]));
    cluster.crash(1);
    cluster.restart(5);
    for _ in 0..3 {
        cluster.node_mut(5).campaign().unwrap();
        cluster.settle();
        assert_ne!(cluster.role(5), RoleKind::Leader);
    }
    cluster.rounds(60);
    assert_eq!(cluster.log_terms(5)[..3], [1, 2, 4]);
}

#[test]
fn an_append_without_a_previous_entry_does_not_match_a_compacted_log() {
    let mut disk = MemoryStorage::new_cluster(ids(&[1, 2, 3]));
    disk.apply_snapshot(snapshot(at(1, 5), conf_state(&[1, 2, 3], &[]))).unwrap();
    disk.set_hard_state(hard_state(1, None, 5));
    let mut cluster = Cluster::from_disks([(1, disk)], figure_2);
    cluster.step(message(2, 1, 1, append(at(0, 0), entries(1, &[1, 1, 1, 1]), 0))).unwrap();
    assert_eq!(cluster.last(1), 5, "compacted entries always match");
    assert_eq!(cluster.take_all().pop().unwrap().body, accepted(5));
    cluster.step(message(2, 1, 1, append(at(0, 9), entries(10, &[1]), 0))).unwrap();
    assert_eq!(cluster.last(1), 5, "term zero matches no entry");
}
