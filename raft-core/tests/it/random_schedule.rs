//! Random schedules: sequences of arbitrary events in a cluster.

use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use raft_core::{ReadMode, RoleKind, SnapshotStatus};

use crate::cluster::{Cluster, Disk};
use crate::helpers::id;

/// An event. Numbers are taken modulo the number of nodes or messages.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    Tick(u64),
    /// All nodes tick and all messages are delivered.
    Round,
    Deliver(usize),
    Duplicate(usize),
    Lose(usize),
    Propose(u64),
    Read(u64),
    Campaign(u64),
    Hold(u64),
    PersistOne(u64),
    Release(u64),
    Crash(u64),
    Restart(u64),
    Compact(u64),
    Unreachable(u64, u64),
    SnapshotReport(u64, u64, bool),
    Cut(u64, u64),
    Heal,
}

/// The faults that a schedule contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Faults {
    /// Messages are reordered, duplicated and lost. Writes complete at once.
    Network,
    /// In addition, disks are slow and nodes crash.
    All,
}

/// Generates up to `count` events.
pub fn events(faults: Faults, count: usize) -> impl Strategy<Value = Vec<Event>> {
    let node = || 0..5_u64;
    let network = prop_oneof![
        12 => node().prop_map(Event::Tick),
        4 => Just(Event::Round),
        30 => any::<usize>().prop_map(Event::Deliver),
        3 => any::<usize>().prop_map(Event::Duplicate),
        4 => any::<usize>().prop_map(Event::Lose),
        8 => node().prop_map(Event::Propose),
        4 => node().prop_map(Event::Read),
        2 => node().prop_map(Event::Campaign),
        1 => node().prop_map(Event::Compact),
        1 => (node(), node()).prop_map(|(a, b)| Event::Unreachable(a, b)),
        1 => (node(), node(), any::<bool>()).prop_map(|(a, b, ok)| Event::SnapshotReport(a, b, ok)),
        1 => (node(), node()).prop_map(|(a, b)| Event::Cut(a, b)),
        1 => Just(Event::Heal),
    ];
    let disks_and_crashes = prop_oneof![
        2 => node().prop_map(Event::Hold),
        8 => node().prop_map(Event::PersistOne),
        1 => node().prop_map(Event::Release),
        1 => node().prop_map(Event::Crash),
        2 => node().prop_map(Event::Restart),
    ];
    let weight = if faults == Faults::All { 15 } else { 0 };
    vec(prop_oneof![85 => network, weight => disks_and_crashes], count / 2..count)
}

/// Runs an event. Does nothing if the event isn't possible now.
pub fn run_event(cluster: &mut Cluster, event: Event) {
    let numbers = cluster.numbers();
    let node = |n: u64| numbers[n as usize % numbers.len()];
    let message = |cluster: &Cluster, at: usize| at % cluster.network.len().max(1);
    match event {
        Event::Round => cluster.round(),
        Event::Deliver(at) => {
            cluster.deliver_at(message(cluster, at));
        }
        Event::Duplicate(at) => {
            let copy = cluster.network.get(message(cluster, at)).cloned();
            cluster.network.extend(copy);
        }
        Event::Lose(at) => {
            cluster.network.remove(message(cluster, at));
        }
        Event::Cut(a, b) => cluster.cut_link(node(a), node(b)),
        Event::Heal => cluster.heal(),
        Event::Restart(n) if !cluster.is_up(node(n)) => cluster.restart(node(n)),
        Event::Tick(n)
        | Event::Propose(n)
        | Event::Read(n)
        | Event::Campaign(n)
        | Event::Hold(n)
        | Event::PersistOne(n)
        | Event::Release(n)
        | Event::Crash(n)
        | Event::Restart(n)
        | Event::Compact(n)
        | Event::Unreachable(n, _)
        | Event::SnapshotReport(n, _, _)
            if cluster.is_up(node(n)) =>
        {
            run_on_node(cluster, node(n), event, node);
        }
        _ => {}
    }
}

fn run_on_node(cluster: &mut Cluster, n: u64, event: Event, node: impl Fn(u64) -> u64) {
    match event {
        Event::Tick(_) => cluster.tick(n),
        Event::Propose(_) => {
            let _ = cluster.propose(n, "some command");
        }
        Event::Read(_) => {
            let _ = cluster.read_checked(n, ReadMode::Quorum);
        }
        Event::Campaign(_) => {
            let _ = cluster.node_mut(n).campaign();
            cluster.pump(n);
        }
        Event::Hold(_) => cluster.set_disk(n, Disk::Held),
        Event::PersistOne(_) => {
            cluster.persist_one(n);
        }
        Event::Release(_) => {
            cluster.release_disk(n);
        }
        Event::Crash(_) => cluster.crash(n),
        Event::Compact(_) => cluster.compact_if_new(n),
        Event::Unreachable(_, peer) => cluster.node_mut(n).report_unreachable(id(node(peer))),
        Event::SnapshotReport(_, peer, ok) => {
            let status = if ok { SnapshotStatus::Finished } else { SnapshotStatus::Failed };
            cluster.node_mut(n).report_snapshot(id(node(peer)), status);
        }
        _ => {}
    }
}

/// Ends all faults, and checks that the nodes converge without new proposals.
pub fn recover(cluster: &mut Cluster) {
    for n in cluster.numbers() {
        if !cluster.is_up(n) {
            cluster.restart(n);
        }
        cluster.release_disk(n);
    }
    cluster.heal();
    cluster.rounds(40);
    // Snapshots or the replies to them may have been lost. The caller must report that.
    for n in cluster.numbers() {
        for peer in cluster.status(n).progress {
            cluster.node_mut(n).report_snapshot(peer.id, SnapshotStatus::Failed);
        }
    }
    cluster.rounds(40);
    check_converged(cluster);
}

/// Checks that there is one leader and that all running nodes have its log.
pub fn check_converged(cluster: &Cluster) {
    let leader = cluster.leader().expect("no leader was elected after all faults ended");
    let last = cluster.last(leader);
    assert!(last > 0);
    for n in cluster.numbers().into_iter().filter(|n| cluster.is_up(*n)) {
        let status = cluster.status(n);
        assert_eq!(status.leader, Some(id(leader)));
        let indexes = [status.commit, status.applied, status.last, status.durable];
        assert_eq!(indexes.map(|index| index.get()), [last; 4], "node {n}");
        assert_eq!((status.pending_reads, status.writes_in_flight), (0, 0));
        assert_eq!((status.uncommitted_bytes, status.log_bytes_in_memory), (0, 0));
        assert_eq!(cluster.slot(n).applied, cluster.slot(leader).applied);
        if n != leader {
            assert_eq!(status.role, RoleKind::Follower);
            let peer = cluster.peer(leader, n);
            assert_eq!((peer.match_index.get(), peer.inflight_messages, peer.inflight_bytes), (last, 0, 0));
            assert_eq!(peer.state, raft_core::PeerState::Replicate);
        }
    }
}
