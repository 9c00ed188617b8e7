//! Invalid messages and calls. Whatever peers send and callers call, nothing panics, and an error changes
//! nothing.

use std::collections::VecDeque;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use raft_core::proto::strategy::hostile::{body, context, node_id, number};
use raft_core::{
    AppendEntriesReply, Body, MemoryStorage, Message, NodeId, RawNode, ReadMode, Ready, RoleKind,
    SnapshotStatus, StepError, Term,
};

use crate::cluster::{Cluster, Disk, disk_with, figure_2};
use crate::helpers::*;
use crate::node::without_counters;
use crate::random_schedule::{Faults, events, run_event};

// -- invalid messages (the unit tests of `term_gate` cover each field)

fn leader() -> Cluster {
    Cluster::elected(3, |_| {})
}

/// Steps a message on node 1, which must refuse it without a change. Returns the error.
fn refusal(cluster: &mut Cluster, message: Message) -> StepError {
    let before = without_counters(cluster.node(1));
    let error = cluster.node_mut(1).step(message).expect_err("the message must be refused");
    assert_eq!(without_counters(cluster.node(1)), before);
    assert_eq!(error.is_fatal(), error.to_string().contains("stop this node"), "{error}");
    assert_eq!(error.is_fatal_for_sender(), error.to_string().contains("stop the sender"), "{error}");
    error
}

#[test]
fn a_message_for_another_node_is_refused() {
    let error = refusal(&mut leader(), message(2, 3, 1, heartbeat(0)));
    assert!(matches!(error, StepError::NotForThisNode { to } if to == id(3)));
}

#[test]
fn a_reply_from_a_non_member_is_refused() {
    for body in [accepted(1), granted(), pre_granted(), heartbeat_reply(), read_reply(1, "r", 1)] {
        let error = refusal(&mut leader(), message(9, 1, 7, body));
        assert!(matches!(error, StepError::UnknownPeer(peer) if peer == id(9)), "even with a higher term");
    }
}

#[test]
fn an_entry_that_conflicts_with_a_committed_one_is_refused() {
    let mut cluster = Cluster::from_disks([(1, disk_with(&[1, 2, 3], &[1, 1, 1, 1], 3))], figure_2);
    cluster.step(message(2, 1, 2, append(at(1, 2), entries(3, &[2]), 4))).unwrap();
    assert_eq!(cluster.take_all(), [message(1, 2, 2, accepted(3))], "committed entries always match");
    let error = refusal(&mut cluster, message(2, 1, 2, append(at(2, 3), entries(4, &[2]), 4)));
    assert!(matches!(error, StepError::ConflictsWithCommitted { index } if index == at(2, 3).index));
    assert_eq!(cluster.take_all(), [], "the leader would answer a rejection with the same append forever");
    assert_eq!((cluster.log_terms(1), cluster.commit(1)), (vec![1, 1, 1, 1], 3));
}

#[test]
fn a_heartbeat_that_commits_a_missing_entry_reveals_data_loss() {
    for t in [1, 2] {
        let mut cluster = Cluster::from_disks([(1, disk_with(&[1, 2, 3], &[1, 1], 0))], figure_2);
        cluster.step(message(2, 1, t, heartbeat(3))).unwrap();
        let reply = Body::AppendEntriesReply(AppendEntriesReply::LOST);
        assert_eq!(
            cluster.take_all(),
            [message(1, 2, t, reply)],
            "no promise that a heartbeat reply contains"
        );
        let status = cluster.status(1);
        assert_eq!(status.lost.map(|lost| (lost.acknowledged, lost.last)), Some((index(3), index(2))));
        assert_eq!((status.term, status.commit), (term(t), index(0)));
    }
}

#[test]
fn an_acknowledgement_beyond_the_leaders_log_is_refused() {
    let error = refusal(&mut leader(), message(2, 1, 1, accepted(2)));
    assert!(
        matches!(error, StepError::AckBeyondLog { acked, last } if (acked, last) == (index(2), index(1)))
    );
}

#[test]
fn a_second_leader_in_the_same_term_is_refused() {
    let snapshot = install(snapshot(at(1, 9), conf_state(&[1, 2, 3], &[])));
    for body in [heartbeat(0), append(at(0, 0), entries(1, &[1]), 1), snapshot] {
        let error = refusal(&mut leader(), message(2, 1, 1, body));
        assert!(matches!(error, StepError::RivalLeader(rival) if rival == id(2)));
    }
}

#[test]
fn late_messages_and_those_for_another_role_are_dropped_and_counted() {
    let mut cluster = leader();
    cluster.settle();
    let bodies = [granted(), pre_refused(), read_reply(1, "r", 1), Body::TimeoutNow];
    for body in bodies {
        let mut before = cluster.status(1);
        cluster.node_mut(1).step(message(2, 1, 1, body)).unwrap();
        before.basic.counters.dropped_messages += 1;
        assert_eq!((cluster.status(1), cluster.node(1).has_ready()), (before, false));
    }
    let refused = cluster.node_mut(1).step(message(1, 1, 1, heartbeat(0)));
    assert!(refused.is_err());
    assert_eq!(cluster.status(1).counters.refused_messages, 1);
}

// -- random messages and calls

/// A call to a node.
#[derive(Clone, Debug)]
enum Input {
    /// A message. Its term is `Ok` relative to the node's term, or `Err` with any term.
    Step {
        from: NodeId,
        to: Option<NodeId>,
        term: Result<u64, u64>,
        body: Body,
    },
    Tick(u32),
    Propose(Vec<usize>),
    Read(Bytes, bool),
    Campaign,
    Unreachable(NodeId),
    SnapshotReport(NodeId, bool),
    Ready,
    /// Acknowledges the oldest unacknowledged `Ready`, perhaps without storing it.
    Advance {
        written: bool,
    },
    Persisted(u64),
    Applied(u64),
    Compact(u64),
}

fn input() -> impl Strategy<Value = Input> {
    let near = prop_oneof![8 => (0..4_u64).prop_map(Ok), 1 => number().prop_map(Err)];
    let to = prop_oneof![20 => Just(None), 1 => node_id().prop_map(Some)];
    prop_oneof![
        24 => (node_id(), to, near, body()).prop_map(|(from, to, term, body)| Input::Step { from, to, term, body }),
        3 => (0..25_u32).prop_map(Input::Tick),
        2 => vec(0..30_usize, 0..3).prop_map(Input::Propose),
        2 => (context(), any::<bool>()).prop_map(|(context, lease)| Input::Read(context, lease)),
        2 => Just(Input::Campaign),
        1 => node_id().prop_map(Input::Unreachable),
        1 => (node_id(), any::<bool>()).prop_map(|(peer, ok)| Input::SnapshotReport(peer, ok)),
        6 => Just(Input::Ready),
        6 => (0..8_u32).prop_map(|dice| Input::Advance { written: dice > 0 }),
        1 => number().prop_map(Input::Persisted),
        1 => number().prop_map(Input::Applied),
        1 => number().prop_map(Input::Compact),
    ]
}

fn run_input(node: &mut RawNode<MemoryStorage>, input: Input, out: &mut VecDeque<Ready>) {
    let before = without_counters(node);
    let refused = match input {
        Input::Step { from, to, term, body } => {
            let own = node.term();
            // Usually zero for messages without a term.
            let termless = matches!(body, Body::Propose(_) | Body::ReadIndex(_));
            let term = match term {
                Ok(_) if termless => Term::ZERO,
                Ok(near) => Term::new(own.plus(near).get().saturating_sub(1)),
                Err(any) => Term::new(any),
            };
            node.step(Message { from, to: to.unwrap_or(node.id()), term, body }).is_err()
        }
        Input::Tick(count) => {
            (0..count).for_each(|_| node.tick());
            false
        }
        Input::Propose(sizes) => node.propose_batch(sizes.into_iter().map(|n| vec![1; n].into())).is_err(),
        Input::Read(context, lease) => {
            node.read_index(context, if lease { ReadMode::Lease } else { ReadMode::Quorum }).is_err()
        }
        Input::Campaign => node.campaign().is_err(),
        Input::Unreachable(peer) => {
            node.report_unreachable(peer);
            false
        }
        Input::SnapshotReport(peer, ok) => {
            node.report_snapshot(peer, if ok { SnapshotStatus::Finished } else { SnapshotStatus::Failed });
            false
        }
        Input::Ready => {
            let due = node.has_ready();
            let ready = node.ready();
            assert_eq!(due, !ready.is_empty());
            out.push_back(ready);
            false
        }
        Input::Advance { written } => match out.pop_front() {
            Some(ready) => {
                if written {
                    let _ = node.storage_mut().persist(&ready);
                }
                node.advance(ready).is_err()
            }
            None => false,
        },
        Input::Persisted(number) => node.on_persisted(number).is_err(),
        Input::Applied(i) => node.on_applied(index(i)).is_err(),
        Input::Compact(i) => {
            let _ = node.storage_mut().compact(index(i));
            false
        }
    };
    if refused {
        assert_eq!(without_counters(node), before, "an error must not change anything");
    }
    node.check_invariants().unwrap();
}

/// Returns a node in a state that a real cluster can reach.
fn reachable(
    schedule: &[crate::random_schedule::Event],
    n: u64,
    mode: u8,
    held: bool,
) -> RawNode<MemoryStorage> {
    let mut cluster = Cluster::of(&[1, 2, 3, 4], &[5], |config| {
        config.pre_vote = mode & 1 == 0;
        config.check_quorum = mode & 2 == 0;
        config.lease_reads = mode == 0;
        config.async_writes = mode & 4 == 0;
        config.max_inflight_messages = 2;
        config.max_inflight_bytes = 60;
        config.max_message_bytes = 40;
        config.max_committed_bytes = 50;
        config.max_uncommitted_bytes = 100;
    });
    for event in schedule {
        run_event(&mut cluster, *event);
    }
    if !cluster.is_up(n) {
        cluster.restart(n);
    }
    if held {
        cluster.set_disk(n, Disk::Held);
    }
    cluster.node(n).clone()
}

#[test]
fn no_message_or_call_causes_a_panic_or_a_partial_change() {
    let strategy = (
        events(Faults::All, 60),
        1..=5_u64,
        any::<u8>().prop_map(|mode| mode % 8),
        any::<bool>(),
        vec(input(), 1..120),
    );
    for_all(300, &strategy, |(schedule, n, mode, held, inputs)| {
        let mut node = reachable(&schedule, n, mode, held);
        let mut out = VecDeque::new();
        for input in inputs {
            run_input(&mut node, input, &mut out);
        }
        Ok(())
    });
}

#[test]
fn a_follower_accepts_every_generated_log() {
    for_all(60, &raft_core::proto::strategy::log(at(0, 0), 1..9), |log| {
        let mut cluster = Cluster::new(3);
        let last = log.last().unwrap().position();
        cluster.node_mut(1).step(message(2, 1, last.term.get(), append(at(0, 0), log, 0))).unwrap();
        assert_eq!(cluster.node(1).inspect().last_position(), last);
        Ok(())
    });
}

#[test]
fn no_message_makes_a_leader_panic() {
    for_all(150, &(vec(body(), 1..80), any::<bool>()), |(bodies, plain)| {
        let mut cluster = Cluster::elected(5, |config| {
            if plain {
                figure_2(config);
            }
            config.max_inflight_messages = 2;
        });
        cluster.propose(1, "x").unwrap();
        let mut node = cluster.node(1).clone();
        let mut out = VecDeque::new();
        for (count, body) in bodies.into_iter().enumerate() {
            let from = id(2 + count as u64 % 4);
            run_input(&mut node, Input::Step { from, to: None, term: Ok(1), body }, &mut out);
            if node.role() != RoleKind::Leader {
                break;
            }
            run_input(&mut node, Input::Ready, &mut out);
            run_input(&mut node, Input::Advance { written: true }, &mut out);
        }
        Ok(())
    });
}
