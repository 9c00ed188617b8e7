//! Flow control (thesis §10.2.2): probing, the window of messages in flight, and lost, repeated or reordered
//! messages.

use raft_core::{Body, Config, Message, PeerState, SnapshotStatus};

use crate::cluster::{Cluster, figure_2};
use crate::helpers::*;

/// Node 1 leads, and all logs end with the empty entry at index 1.
fn elected(configure: impl Fn(&mut Config)) -> Cluster {
    Cluster::elected(3, |config| {
        figure_2(config);
        configure(config);
    })
}

/// Returns the indexes of the entries in each append in flight to this node.
fn appends_to(cluster: &Cluster, n: u64) -> Vec<Vec<u64>> {
    let indexes = |message: &Message| match &message.body {
        Body::AppendEntries(append) if message.to == id(n) => {
            Some(append.entries.iter().map(|entry| entry.index.get()).collect())
        }
        _ => None,
    };
    cluster.network.iter().filter_map(indexes).collect()
}

// -- the size of a message

/// Proposes five commands before the caller takes the next `Ready`.
fn five_at_once(cluster: &mut Cluster) {
    for command in ["a", "b", "c", "d", "e"] {
        cluster.node_mut(1).propose(command.into()).unwrap();
    }
    cluster.pump(1);
}

#[test]
fn proposals_between_two_readys_share_one_message() {
    for (batch, expected) in [(true, vec![vec![2, 3, 4, 5, 6]]), (false, (2..=6).map(|n| vec![n]).collect())]
    {
        let mut cluster = elected(|config| config.batch_messages = batch);
        five_at_once(&mut cluster);
        for peer in [2, 3] {
            assert_eq!(appends_to(&cluster, peer), expected, "batch_messages = {batch}, to {peer}");
        }
        cluster.settle();
        assert_eq!((cluster.commit(1), cluster.commit(2), cluster.commit(3)), (6, 6, 6));
    }
}

#[test]
fn without_batching_a_leader_counts_its_own_log_too() {
    let mut cluster = Cluster::elected(1, |config| config.batch_messages = false);
    cluster.propose_and_settle(1, "x");
    assert_eq!(cluster.applied(1), ["x"]);
}

#[test]
fn a_batch_is_split_at_the_message_limit_and_stops_at_the_window() {
    let mut cluster = elected(|config| config.max_message_bytes = 0);
    five_at_once(&mut cluster);
    assert_eq!(appends_to(&cluster, 2), [[2], [3], [4], [5], [6]]);
    let mut cluster = elected(|config| {
        config.max_message_bytes = 0;
        config.max_inflight_messages = 2;
    });
    five_at_once(&mut cluster);
    assert_eq!(appends_to(&cluster, 2), [[2], [3]]);
    cluster.settle();
    assert_eq!(cluster.last(2), 6, "the rest follows after the acknowledgements");
}

#[test]
fn an_acknowledgement_releases_waiting_entries() {
    let mut cluster = elected(|config| config.max_inflight_messages = 1);
    cluster.settle();
    cluster.propose(1, "a").unwrap();
    cluster.deliver_if(is_append);
    let [second, third] = cluster.take_if(is_append_reply).try_into().unwrap();
    let node = cluster.node_mut(1);
    node.propose("b".into()).unwrap();
    node.step(second).unwrap();
    cluster.pump(1);
    assert_eq!((appends_to(&cluster, 2), appends_to(&cluster, 3)), (vec![vec![3]], vec![]));
    cluster.take_all();
    cluster.node_mut(1).step(third).unwrap();
    cluster.pump(1);
    assert_eq!((appends_to(&cluster, 2), appends_to(&cluster, 3)), (vec![], vec![vec![3]]));
}

#[test]
fn acknowledgements_between_two_readys_cause_one_commit_message() {
    let mut cluster = elected(|_| {});
    cluster.propose_all(1, &["x"; 3]);
    cluster.deliver_if(|message| is_append(message) && message.to == id(2));
    let acknowledgements = cluster.take_if(is_append_reply);
    assert_eq!(acknowledgements.len(), 3);
    cluster.take_all();
    for acknowledgement in acknowledgements {
        cluster.node_mut(1).step(acknowledgement).unwrap();
    }
    cluster.pump(1);
    let sent = |n| cluster.network.iter().filter(|message| message.to == id(n)).count();
    assert_eq!((sent(2), sent(3), cluster.commit(1)), (1, 1, 4));
}

#[test]
fn a_leader_deposed_before_its_ready_sends_no_appends() {
    let mut cluster = elected(|_| {});
    cluster.node_mut(1).propose("x".into()).unwrap();
    cluster.node_mut(1).step(message(2, 1, 9, heartbeat(0))).unwrap();
    cluster.pump(1);
    assert!(cluster.network.iter().all(|message| !is_append(message)), "{:?}", cluster.network);
}

// -- the window

#[test]
fn the_window_limits_messages_in_flight() {
    let mut cluster = elected(|config| config.max_inflight_messages = 2);
    cluster.propose_all(1, &["x"; 5]);
    assert_eq!(appends_to(&cluster, 2), [[2], [3]]);
    assert!(cluster.peer(1, 2).window_full);
    // One acknowledgement allows one more message, which contains all waiting entries.
    let first = cluster.take_if(|message| message.to == id(2)).remove(0);
    cluster.deliver(first);
    cluster.deliver_if(|message| is_append_reply(message) && message.from == id(2));
    assert_eq!(appends_to(&cluster, 2), [[4, 5, 6]]);
    assert_eq!(cluster.peer(1, 2).inflight_messages, 2);
}

#[test]
fn the_window_limits_bytes_in_flight() {
    let mut cluster = elected(|config| config.max_inflight_bytes = 10);
    cluster.propose_all(1, &["six by"; 5]);
    assert_eq!(appends_to(&cluster, 2), [[2], [3]], "the message that exceeds the limit is still sent");
    let known = cluster.peer(1, 2);
    assert_eq!((known.inflight_bytes, known.window_full), (12, true));
    cluster.settle();
    let known = cluster.peer(1, 2);
    assert_eq!((cluster.commit(2), known.inflight_bytes, known.window_full), (6, 0, false));
}

#[test]
fn a_message_respects_the_byte_limit_but_carries_at_least_one_entry() {
    let one = entry(1, 5).encoded_len();
    for (limit, expected) in [(0, 1), (1, 1), (one, 1), (2 * one - 1, 1), (2 * one, 2), (3 * one + 1, 3)] {
        let mut cluster = Cluster::with_logs(&[&[1; 9], &[], &[]], |config| {
            figure_2(config);
            config.max_message_bytes = limit;
        });
        cluster.elect(1);
        let largest = |message: &Message| match &message.body {
            Body::AppendEntries(append) => {
                append.entries.iter().filter(|entry| !entry.payload.is_empty()).count()
            }
            _ => 0,
        };
        assert_eq!(cluster.sent.iter().map(largest).max(), Some(expected), "limit {limit}");
        assert_eq!(cluster.commit(2), 10);
    }
}

// -- probing

#[test]
fn a_leader_that_probes_sends_one_message_at_a_time() {
    let mut cluster = Cluster::plain(3);
    cluster.lose_if(|message| is_append(message) && message.to == id(3));
    cluster.elect(1);
    assert_eq!((cluster.peer(1, 3).state, cluster.peer(1, 3).paused), (PeerState::Probe, true));
    cluster.heal();
    cluster.propose_all(1, &["x"; 5]);
    assert_eq!(appends_to(&cluster, 3), [[0_u64; 0]; 0], "nothing is sent until the peer replies");
    cluster.settle();
    assert_eq!(cluster.last(3), 0);
    // A heartbeat reply shows that the peer is active.
    cluster.tick(1);
    cluster.deliver_if(is_heartbeat);
    cluster.deliver_if(is_heartbeat_reply);
    assert_eq!(appends_to(&cluster, 3), [[1, 2, 3, 4, 5, 6]]);
    cluster.settle();
    assert_eq!(cluster.peer(1, 3).state, PeerState::Replicate);
}

#[test]
fn a_lost_probe_is_sent_again() {
    for lost in 1..6 {
        let mut cluster = elected(|_| {});
        cluster.isolate(3);
        cluster.propose_and_settle(1, "x");
        cluster.heal();
        let mut count = 0;
        cluster.lose_if(move |message| {
            count += u32::from(is_append(message) && message.to == id(3));
            is_append(message) && message.to == id(3) && count <= lost
        });
        cluster.rounds(lost + 4);
        assert_eq!((cluster.commit(3), cluster.peer(1, 3).state), (2, PeerState::Replicate));
    }
}

#[test]
fn heartbeats_recover_a_pipeline_with_lost_messages() {
    let mut cluster = elected(|config| config.max_inflight_messages = 4);
    cluster.lose_if(|message| is_append(message) && message.to == id(3));
    for _ in 0..10 {
        cluster.propose_and_settle(1, "x");
    }
    assert_eq!((cluster.last(3), cluster.commit(1)), (1, 11));
    assert!(cluster.peer(1, 3).window_full);
    cluster.heal();
    cluster.rounds(3);
    assert_eq!(cluster.commit(3), 11);
}

#[test]
fn an_unreachable_peer_is_probed_until_it_has_caught_up() {
    let mut cluster = elected(|_| {});
    cluster.isolate(3);
    cluster.propose_all(1, &["x"; 5]);
    cluster.settle();
    let known = cluster.peer(1, 3);
    assert_eq!((known.state, known.next_index), (PeerState::Replicate, index(7)));
    cluster.node_mut(1).report_unreachable(id(3));
    let known = cluster.peer(1, 3);
    assert_eq!((known.state, known.next_index, known.inflight_messages), (PeerState::Probe, index(2), 0));
    cluster.heal();
    cluster.round();
    assert_eq!(cluster.peer(1, 3).state, PeerState::Replicate);
    assert_eq!(cluster.commit(3), 6);

    // The same for a peer that lacks no entries.
    cluster.node_mut(1).report_unreachable(id(3));
    assert_eq!(cluster.peer(1, 3).state, PeerState::Probe);
    cluster.round();
    assert_eq!(cluster.peer(1, 3).state, PeerState::Replicate, "it doesn't wait for the next proposal");
}

#[test]
fn invalid_reports_change_nothing() {
    let mut cluster = elected(|_| {});
    for n in [1, 2] {
        let before = cluster.status(n);
        for peer in [1, 9] {
            cluster.node_mut(n).report_unreachable(id(peer));
            cluster.node_mut(n).report_snapshot(id(peer), SnapshotStatus::Failed);
            cluster.node_mut(n).report_snapshot(id(peer), SnapshotStatus::Finished);
        }
        cluster.node_mut(n).report_snapshot(id(3), SnapshotStatus::Failed);
        assert_eq!(cluster.status(n), before);
        assert!(!cluster.node(n).has_ready());
    }
}

// -- an unreliable network

#[test]
fn repeated_messages_change_nothing() {
    let mut cluster = elected(|_| {});
    for _ in 0..4 {
        cluster.propose_and_settle(1, "x");
    }
    let history: Vec<Message> = cluster.sent.clone();
    let before: Vec<(Vec<u64>, u64)> = (1..=3).map(|n| (cluster.log_terms(n), cluster.commit(n))).collect();
    for message in history.iter().chain(history.iter().rev()) {
        cluster.deliver(message.clone());
        cluster.settle();
    }
    let after: Vec<(Vec<u64>, u64)> = (1..=3).map(|n| (cluster.log_terms(n), cluster.commit(n))).collect();
    assert_eq!((before, cluster.leader()), (after, Some(1)));
}

#[test]
fn a_late_rejection_changes_nothing() {
    let mut cluster = elected(|_| {});
    cluster.propose_all(1, &["x"; 3]);
    cluster.settle();
    let before = cluster.peer(1, 2);
    for stale in 0..=4 {
        cluster.step(message(2, 1, 1, rejected(stale, at(0, 0)))).unwrap();
        assert_eq!((cluster.peer(1, 2), cluster.take_all()), (before.clone(), vec![]));
    }
    // While the leader probes, only a rejection of the last probe counts.
    cluster.node_mut(1).report_unreachable(id(2));
    let before = cluster.peer(1, 2);
    for stale in [0, 1, 3, 5, 6] {
        cluster.step(message(2, 1, 1, rejected(stale, at(0, 0)))).unwrap();
        assert_eq!((cluster.peer(1, 2).next_index, cluster.take_all()), (before.next_index, vec![]));
    }
}

#[test]
fn a_late_acknowledgement_changes_nothing() {
    let mut cluster = elected(|_| {});
    cluster.propose_all(1, &["x"; 3]);
    cluster.settle();
    let before = cluster.peer(1, 2);
    for stale in 0..=4 {
        cluster.step(message(2, 1, 1, accepted(stale))).unwrap();
        assert_eq!((cluster.peer(1, 2), cluster.commit(1)), (before.clone(), 4));
    }
    assert_eq!(cluster.take_all(), []);
}

// -- the number of messages

#[test]
fn a_proposal_in_a_stable_cluster_costs_eight_messages() {
    let mut cluster = elected(|_| {});
    cluster.sent.clear();
    cluster.propose_and_settle(1, "x");
    let appends = cluster.sent.iter().filter(|message| has_entries(message)).count();
    let commits = cluster.sent.iter().filter(|message| is_append(message) && !has_entries(message)).count();
    let answers = cluster.sent.iter().filter(|message| is_append_reply(message)).count();
    assert_eq!((appends, commits, answers), (2, 2, 4), "each follower gets the commit index once");
    assert_eq!(cluster.sent.len(), 8);
    cluster.sent.clear();
    cluster.round();
    assert_eq!(cluster.sent.len(), 4, "two heartbeats and their replies");
}

#[test]
fn a_peer_with_a_full_window_gets_the_commit_index_with_the_next_append() {
    let mut cluster = elected(|config| config.max_inflight_messages = 1);
    cluster.propose(1, "x").unwrap();
    cluster.propose_and_settle(1, "y");
    for n in [2, 3] {
        assert_eq!((cluster.commit(n), cluster.applied(n).len()), (3, 2), "without a heartbeat");
    }
}

#[test]
fn shrink_to_fit_loses_nothing() {
    let mut cluster = Cluster::elected(3, |_| {});
    for command in ["a", "b", "c"] {
        cluster.propose(1, command).unwrap();
        for n in 1..=3 {
            cluster.node_mut(n).shrink_to_fit();
            cluster.pump(n);
            cluster.node_mut(n).shrink_to_fit();
        }
    }
    cluster.settle();
    for n in 1..=3 {
        assert_eq!(cluster.applied(n), ["a", "b", "c"]);
    }
    let change = allocation_counter::measure(|| cluster.node_mut(1).shrink_to_fit());
    assert!(change.bytes_current < 0, "it frees memory");
}
