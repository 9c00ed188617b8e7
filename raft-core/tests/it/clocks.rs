//! Callers that sleep between ticks, and a clock that runs too fast.

use raft_core::{Config, MemoryStorage, Message, RawNode, ReadMode, RoleKind};

use crate::cluster::Cluster;
use crate::helpers::*;
use crate::node::finish_all;

/// Node 1 leads and then loses its followers, and node 2 waits for the answer to a read. Both campaign later.
#[test]
fn sleeping_until_a_timer_is_due_misses_nothing() {
    const TICKS: u64 = 500;
    let mut cluster = Cluster::elected(3, |config| config.heartbeat_ticks = 4);
    cluster.read(2, "r", ReadMode::Quorum).unwrap();
    for n in [1, 2] {
        let run = |sleeps: bool| {
            let mut node = cluster.node(n).clone();
            let (mut now, mut wakes, mut events) = (0, 0, Vec::new());
            while now < TICKS {
                let ticks = if sleeps { node.ticks_until_due() } else { 1 };
                (0..ticks).for_each(|_| node.tick());
                now += ticks;
                wakes += 1;
                let messages = finish_all(&mut node);
                if now <= TICKS && !messages.is_empty() {
                    events.push((now, node.role(), node.inspect().pending_reads(), messages));
                }
            }
            (events, wakes)
        };
        let (all, (events, wakes)) = (run(false).0, run(true));
        assert!(all.iter().any(|(_, role, ..)| *role == RoleKind::PreCandidate));
        assert_eq!(events, all, "node {n}");
        assert!(wakes < TICKS / 4, "node {n} woke {wakes} times");
    }
}

/// Node 1 ticks 50 times while a message travels, and campaigns again before any vote arrives.
#[test]
fn a_clock_that_runs_too_fast_is_noticed_on_its_node() {
    for pre_vote in [true, false] {
        let voters = [1, 2, 3].map(id);
        let start = |me| {
            let config = Config { pre_vote, ..Config::new(me, 7) };
            RawNode::builder(config).start(MemoryStorage::new_cluster(voters)).unwrap()
        };
        let mut nodes = voters.map(start);
        let mut network: Vec<Message> = Vec::new();
        for _ in 0..100 {
            let arriving = std::mem::take(&mut network);
            for node in &mut nodes {
                for _ in 0..if node.id() == id(1) { 50 } else { 1 } {
                    node.tick();
                    network.extend(finish_all(node));
                }
            }
            for message in arriving {
                let node = nodes.iter_mut().find(|node| node.id() == message.to).unwrap();
                node.step(message).unwrap();
                network.extend(finish_all(node));
            }
        }
        let late = nodes.each_ref().map(|node| node.inspect().late_messages());
        assert!(nodes[0].term() > term(10), "{late:?}");
        assert!(late[0] > 20 && late[1..] == [0, 0], "{late:?}");
    }
}

#[test]
fn a_follower_sleeps_until_its_timeout_after_which_a_heartbeat_is_late() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.node_mut(2).set_election_timeout(15);
    cluster.tick(2);
    assert_eq!(cluster.node(2).ticks_until_due(), 14);
    cluster.ticks(2, 14);
    cluster.deliver(message(1, 2, 1, heartbeat(1)));
    assert_eq!(cluster.node(2).inspect().late_messages(), 1);
}

/// The caller may campaign before the election timeout. The leader's next message is on time then.
#[test]
fn no_message_is_late_if_the_caller_campaigns() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.node_mut(2).campaign().unwrap();
    assert_eq!(cluster.node(2).role(), RoleKind::PreCandidate);
    cluster.rounds(5);
    assert_eq!((cluster.leader(), cluster.node(2).leader()), (Some(1), Some(id(1))));
    assert_eq!(cluster.node(2).inspect().late_messages(), 0);
}

/// Votes that arrive after the election is decided are normal.
#[test]
fn no_message_is_late_if_a_leader_fails() {
    let mut cluster = Cluster::with(5, |_| {});
    cluster.rounds(100);
    for _ in 0..3 {
        let leader = cluster.leader().unwrap();
        cluster.isolate(leader);
        cluster.rounds(100);
        cluster.heal();
        cluster.rounds(100);
        assert_ne!(cluster.leader(), Some(leader));
    }
    assert!(cluster.numbers().iter().all(|n| cluster.node(*n).inspect().late_messages() == 0));
}
