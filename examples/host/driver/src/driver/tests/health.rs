//! Nodes that get heartbeats, but are of no use.

use raft_proto::{ConfChangeKind, ConfChangeSingle};

use super::*;
use crate::health::{ClusterHealth, DETECTION_TIMEOUTS, NodeHealth, ProblemKind};

const DETECTION: u32 = DETECTION_TIMEOUTS * 10;

/// A cluster whose nodes exchange reports.
struct Reporting(Cluster);

impl Reporting {
    /// Returns a healthy cluster, and its nodes with the leader first.
    fn new() -> (Reporting, [NodeId; 3]) {
        let mut cluster = Reporting(Cluster::new(1));
        // The nodes run already, so this only sets the protocol of their connections.
        cluster.0.programs.fill(Program::Undetecting);
        cluster.run(200, |_| false);
        assert!(cluster.0.is_asleep());
        assert_eq!(cluster.health().tolerance, Some(1));
        let leader = cluster.0.leader().unwrap() as u64;
        (cluster, [0, 1, 2].map(|next| id((leader + next) % NODES + 1)))
    }

    fn node(&mut self, id: NodeId) -> &mut Driver<List, Disk> {
        self.0.nodes[id.get() as usize - 1].driver.as_mut().unwrap()
    }

    fn run(&mut self, ticks: u32, is_lost: impl Fn(&Message) -> bool) {
        for step in 0..ticks * 12 {
            let at = step as usize % 3;
            self.0.learn();
            if step % 12 < 3 {
                self.0.tick(at);
            }
            let from = self.0.nodes[at].id;
            for (to, relay) in self.node(from).relays() {
                if ![Some(from), Some(to)].contains(&self.0.cut_off) {
                    self.node(to).on_relay(from, relay);
                }
            }
            self.0.work(at);
            self.0.persist(at);
            for sent in std::mem::take(&mut self.0.network) {
                if !matches!(&sent, Sent::Message(message) if is_lost(message)) {
                    self.0.deliver(sent);
                }
            }
        }
    }

    fn write(&mut self, on: NodeId) -> oneshot::Receiver<Result<Applied<usize>, WriteError>> {
        let (answer, answered) = oneshot::channel();
        self.node(on).submit(vec![Write { number: 1, command: vec![0; 8].into(), answer }], true);
        answered
    }

    fn fault(&mut self, id: NodeId) -> Option<ProblemKind> {
        self.node(id).health().fault().map(|fault| fault.kind)
    }

    fn health(&self) -> ClusterHealth {
        let drivers = self.0.nodes.iter().flat_map(|node| &node.driver);
        ClusterHealth::of(&drivers.map(Driver::health).collect::<Vec<NodeHealth>>())
    }

    fn recovers(&mut self) {
        self.run(DETECTION, |_| false);
        let health = self.health();
        assert!(health.members.iter().all(|it| it.problems.is_empty() && it.lag == Some(0)), "{health:?}");
    }
}

fn is_append(message: &Message) -> bool {
    matches!(message.body, Body::AppendEntries(_))
}

#[test]
fn a_follower_that_gets_only_heartbeats_lags() {
    let (mut cluster, [leader, stranded, other]) = Reporting::new();
    let _write = cluster.write(leader);
    cluster.run(DETECTION, |message| message.to == stranded && is_append(message));
    let nodes = [leader, stranded, other];
    assert_eq!(nodes.map(|id| cluster.fault(id)), [None, Some(ProblemKind::Lagging), None]);
    let health = cluster.health();
    assert_eq!((health.tolerance, health.member(stranded).unwrap().lag), (Some(0), Some(1)));
    assert_eq!(nodes.map(|id| health.can_stop(id).is_ok()), [false, true, false]);
    cluster.recovers();
}

#[test]
fn a_follower_that_cannot_dial_out_is_isolated_even_while_its_group_sleeps() {
    for has_ever_connected in [true, false] {
        let (mut cluster, [leader, mute, _]) = Reporting::new();
        cluster.node(leader).on_disconnected(mute);
        if !has_ever_connected {
            cluster.node(leader).knows_protocol(mute, 0);
            // This forgets the leader's report.
            cluster.node(mute).peers.set_disconnected(leader);
            cluster.node(mute).peers.set_connected(leader);
        }
        cluster.run(DETECTION, |message| message.from == mute);
        assert!(cluster.0.is_asleep());
        assert_eq!(cluster.fault(mute), Some(ProblemKind::Isolated));
        cluster.node(leader).knows_protocol(mute, PROTOCOL);
        cluster.node(leader).on_connected(mute, Uid(mute.get()));
        cluster.recovers();
    }
}

#[test]
fn a_leader_of_an_earlier_release_need_not_report() {
    let mut cluster = Cluster::new(1);
    cluster.settle();
    assert_eq!(Reporting(cluster).health().tolerance, Some(1));
}

#[test]
fn a_follower_whose_forwarded_writes_are_lost_is_isolated() {
    let (mut cluster, [_, follower, _]) = Reporting::new();
    let write = cluster.write(follower);
    cluster.node(follower).relays();
    cluster.run(DETECTION, |_| false);
    assert!(cluster.node(follower).health().has(ProblemKind::Isolated));
    drop(write);
    cluster.recovers();
}

#[test]
fn no_node_is_healthy_while_no_leader_can_commit() {
    let (mut cluster, nodes) = Reporting::new();
    let _write = cluster.write(nodes[0]);
    cluster.run(DETECTION, is_append);
    // The nodes take turns at leading.
    for tick in 0..500 {
        cluster.run(1, is_append);
        assert!(nodes.iter().all(|id| cluster.fault(*id).is_some()), "{tick}: {:?}", cluster.health());
    }
    cluster.recovers();
}

#[test]
fn a_learner_tells_a_lost_leader_from_one_that_sleeps() {
    let (mut cluster, [leader, learner, _]) = Reporting::new();
    let changes = vec![ConfChangeSingle { kind: ConfChangeKind::AddLearner, node: Some(learner) }];
    let (answer, _changed) = oneshot::channel();
    cluster.node(leader).change(Change { changes, book: AddressBook::default(), force: true, answer });
    cluster.recovers();
    assert!(cluster.0.is_asleep() && !cluster.health().member(learner).unwrap().votes);
    cluster.node(learner).wake();
    cluster.recovers();

    cluster.0.cut_off = Some(learner);
    cluster.node(learner).on_disconnected(leader);
    cluster.run(DETECTION, |_| false);
    assert_eq!(cluster.fault(learner), Some(ProblemKind::NoLeader));
    assert_eq!((cluster.node(learner).view().leader, cluster.node(learner).status(0).leader), (None, None));
}

#[test]
fn the_followers_of_a_leader_with_a_full_disk_serve_only_reads() {
    let (mut cluster, [leader, follower, _]) = Reporting::new();
    cluster.node(leader).disk_full(true);
    cluster.run(DETECTION, |message| matches!(message.body, Body::TimeoutNow));
    assert_eq!(cluster.fault(follower), Some(ProblemKind::LeaderDiskFull));
    assert_eq!(cluster.node(follower).health().why_not_serving(), None);
    cluster.node(leader).disk_full(false);
    cluster.recovers();
}

#[test]
fn a_node_that_has_missed_its_removal_from_a_further_group_is_healthy() {
    let (mut cluster, nodes @ [leader, removed, _]) = Reporting::new();
    nodes.into_iter().for_each(|id| cluster.node(id).group = GroupId(1));
    let changes = vec![ConfChangeSingle { kind: ConfChangeKind::Remove, node: Some(removed) }];
    let (answer, _outcome) = oneshot::channel();
    cluster.node(leader).change(Change { changes, book: AddressBook::default(), force: true, answer });
    cluster.node(removed).wake();
    cluster.run(DETECTION, |message| message.to == removed);
    let is_member = [leader, removed].map(|id| cluster.node(id).raft().membership().contains(removed));
    assert_eq!((is_member, cluster.fault(removed)), ([false, true], None));
}
