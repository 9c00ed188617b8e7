//! The simulated cluster for tests that choose each request and each fault. All of its checks apply, and
//! panic. Nodes are numbered from 1, times are in ticks, and the links keep the order of their packets.

use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::sync::MutexGuard;

use bytes::Bytes;
use raft_proto::{Body, Entry, Index, Message};
use raft_sim::choices::Choices;
use tempfile::TempDir;

use super::clients::typed_caller;
use super::node::Node;
use super::outcome::Mark;
use super::place::Place;
use super::replica::Replica;
use super::requests::Requests;
pub(crate) use super::settings::Program;
use futures_channel::oneshot;
use raft_disk::internal::simulated::Guard;
use raft_disk::{GroupId, LogReader};

use super::settings::{QUICK, Remedy, Settings, Setup};
use super::slots::Slot;
use super::subject::hide_output;
use super::typed::Functions;
use super::{cluster, damage, liveness, script};
use crate::applier::Applier;
use crate::driver::Driver;
use crate::fixtures::{id, scratch};
use crate::machine::{StateMachine, WriteSnapshot};
use crate::node::Input;
use crate::node::state::event::PeerEvent;
use crate::protocol::packet::Packet;
use crate::write::{Applied, WriteError};

/// The ticks in a second, as in a host.
pub(crate) const SECOND: u64 = 10;
const TICK: u64 = super::settings::SECOND / SECOND;

/// The sum of the first bytes of all commands.
pub(crate) struct Sum(pub(crate) u64);

impl StateMachine for Sum {
    type Output = u64;
    const COMMAND_VERSION: u32 = 2;

    fn apply(&mut self, _: Index, command: &Bytes) -> u64 {
        self.0 += u64::from(command[0]);
        self.0
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let sum = self.0;
        Box::new(move |to| to.write_all(&sum.to_be_bytes()))
    }

    fn digest(&mut self) -> Option<WriteSnapshot> {
        Some(self.snapshot())
    }

    fn restore(from: &mut dyn Read) -> io::Result<Sum> {
        let mut sum = [0; 8];
        from.read_exact(&mut sum).map(|()| Sum(u64::from_be_bytes(sum)))
    }
}

/// The choices that precede the start of a cluster.
#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    /// The program of each voter.
    pub(crate) programs: Vec<Program>,
    /// Whether one more node exists, which is down.
    pub(crate) has_spare: bool,
    /// Whether reads can use leases, which keeps the first group awake.
    pub(crate) leases: bool,
    /// The last group, which is the one under test.
    pub(crate) group: usize,
    pub(crate) takes_snapshots: bool,
    /// Whether the nodes refuse peers of other clusters.
    pub(crate) checks_peers: bool,
}

pub(crate) struct Cluster {
    requests: Requests<'static>,
    group: usize,
    _resources: (Guard, TempDir, Slot),
}

impl Cluster {
    /// Starts and connects the voters.
    pub(crate) fn start(plan: Plan) -> Cluster {
        let resources = (Guard::new(plan.seed), scratch(), Slot::wait());
        let subject = Box::leak(Box::new(Functions {
            open: Box::new(|_| Ok(Sum(0))),
            command: Box::new(|rng| rng.u64(..).to_be_bytes().to_vec().into()),
            view: Box::new(|sum: &Sum| sum.0),
            version: None,
        }));
        // Apart from the handshake, the nodes have only the remedies of their programs.
        let disabled = !(u32::from(plan.checks_peers) << Remedy::Handshake as u32);
        let setup = Setup { groups: plan.group + 1, bad_machines: true, disabled };
        let mut settings = Settings::choose(setup, &mut Choices::new(&[]));
        (settings.seed, settings.tick, settings.leases) = (plan.seed, TICK, plan.leases);
        settings.first_chunk = 64 << 10;
        settings.follower_commits = 0;
        settings.voters = plan.programs.len();
        settings.nodes = settings.voters + usize::from(plan.has_spare);
        settings.snapshot_every = if plan.takes_snapshots { 20 } else { 10_000 };
        let trail = Box::leak(Box::default());
        let mut inner = cluster::Cluster::new(subject, settings, resources.1.path(), trail).unwrap();
        (inner.network.conditions.min_delay, inner.network.conditions.max_delay) = (QUICK, QUICK);
        inner.nodes.iter_mut().zip(plan.programs).for_each(|(node, program)| node.program = program);
        let mut cluster =
            Cluster { requests: Requests::new(inner, None), group: plan.group, _resources: resources };
        cluster.voters().for_each(|node| cluster.revive(node));
        cluster
    }

    /// Returns the initial voters.
    pub(crate) fn voters(&self) -> RangeInclusive<u64> {
        1..=self.requests.cluster.settings.voters as u64
    }

    pub(crate) fn leader(&self) -> Option<u64> {
        self.requests.cluster.leader(self.group).map(|at| at.id.get())
    }

    fn node(&mut self, node: u64) -> &mut Node {
        self.requests.cluster.node_mut(id(node))
    }

    fn replica(&mut self, node: u64) -> &mut Replica {
        self.requests.cluster.replica_mut(Place { id: id(node), group: self.group }).unwrap()
    }

    /// Returns a running node's driver. It works on your inputs once time passes.
    pub(crate) fn driver(&mut self, node: u64) -> &mut Driver {
        &mut self.replica(node).driver
    }

    pub(crate) fn applier(&mut self, node: u64) -> MutexGuard<'_, Applier<Sum>> {
        self.replica(node).machine.lock::<Sum>()
    }

    pub(crate) fn log(&mut self, node: u64) -> &LogReader {
        &self.node(node).running().unwrap().node.engine.directory().unwrap().reader
    }

    /// Returns the entries of the first group that a node has stored, including those in snapshots.
    pub(crate) fn history(&mut self, node: u64) -> Vec<Entry> {
        self.node(node).histories[0].entries.clone()
    }

    /// Returns the nodes that have stopped because they have diverged.
    pub(crate) fn diverged(&mut self) -> Vec<u64> {
        self.voters().filter(|node| self.node(*node).is_quarantined).collect()
    }

    /// Runs up to the first event after which a condition holds. Returns whether that was in time.
    pub(crate) fn within(&mut self, ticks: u64, mut is_done: impl FnMut(&mut Cluster) -> bool) -> bool {
        for id in self.voters().map(id) {
            self.requests.cluster.with(Place { id, group: self.group }, |_| ()).unwrap();
        }
        let end = self.requests.cluster.now() + ticks * TICK;
        while !is_done(self) {
            if !self.requests.cluster.step(end).unwrap() {
                return false;
            }
        }
        true
    }

    /// Writes a command that leaves the state as it is.
    pub(crate) fn write(&mut self, on: u64) -> oneshot::Receiver<Result<Applied<u64>, WriteError>> {
        let (at, is_forwarded) = (Place { id: id(on), group: self.group }, !self.replica(on).leads());
        let cluster::Group { clients, reference } = &mut self.requests.cluster.groups[at.group];
        let write = clients.write(at, vec![0; 8].into(), reference.last(), is_forwarded, hide_output::<u64>);
        let (answer, outcome) = oneshot::channel();
        clients.report_last_to(typed_caller(|result| drop(answer.send(result))));
        self.driver(on).submit_any(vec![write.into()], true);
        outcome
    }

    pub(crate) fn abandon_calls(&mut self, node: u64) {
        self.requests.cluster.abandon_calls(id(node));
    }

    /// Makes random requests between random faults.
    pub(crate) fn disturb(&mut self, actions: usize) {
        for _ in 0..actions {
            let data = self.requests.cluster.rng.u64(..).to_be_bytes();
            script::act(&mut self.requests, &mut Choices::new(&data)).unwrap();
        }
    }

    pub(crate) fn assert_liveness(&mut self) {
        liveness::check(&mut self.requests).unwrap();
    }

    /// Ends a node's process. Its connections close at once.
    pub(crate) fn kill(&mut self, node: u64) {
        self.requests.cluster.crash(id(node)).unwrap();
        self.requests.cluster.reset_connections(id(node)).unwrap();
    }

    /// Starts a node if it is down, and repairs its links.
    pub(crate) fn revive(&mut self, node: u64) {
        let (inner, node) = (&mut self.requests.cluster, id(node));
        inner.network.reconnect(node);
        inner.start(node).unwrap();
        let links = inner.settings.peers(node).flat_map(|peer| [(node, peer), (peer, node)]);
        for (from, to) in links {
            inner.node_mut(from).process.iter_mut().for_each(|process| process.node.engine.greet(to));
            inner.work(from).unwrap();
        }
        // The time for the handshakes.
        inner.run_for(3 * QUICK).unwrap();
    }

    /// Chooses the program for a node's next start.
    pub(crate) fn install(&mut self, node: u64, program: Program, commands: u32) {
        let node = self.node(node);
        (node.program, node.commands) = (program, commands);
    }

    /// Partitions a link in one direction. The receiver notices that at once.
    pub(crate) fn partition(&mut self, from: u64, to: u64) {
        self.requests.cluster.network.cut(id(from), id(to));
        self.requests.cluster.input(id(to), Input::Disconnected(id(from))).unwrap();
    }

    /// Partitions all links of a node, and loses the packets in them.
    pub(crate) fn isolate(&mut self, node: u64) {
        script::isolate(&mut self.requests.cluster, id(node));
        self.requests.cluster.reset_connections(id(node)).unwrap();
    }

    /// Withholds these messages from now on, including those in flight. The connections stay open.
    pub(crate) fn withhold(&mut self, filter: impl Fn(&Message) -> bool + 'static) {
        self.requests.cluster.network.filter = Box::new(filter);
    }

    pub(crate) fn has_withheld(&mut self) -> bool {
        !self.requests.cluster.network.withheld.is_empty()
    }

    pub(crate) fn deliver_first_withheld(&mut self) {
        let envelope = self.requests.cluster.network.withheld.remove(0);
        self.requests.cluster.receive(envelope).unwrap();
    }

    /// Copies a leader's latest snapshot. Returns a function that ends its transfer, even after restarts.
    pub(crate) fn begin_transfer(&mut self, from: u64, to: u64) -> impl FnOnce(&mut Cluster) + use<> {
        let (term, snapshot) = (self.driver(from).view().term, self.log(from).latest_snapshot().unwrap());
        let files = self.node(from).files.data().read_dir().unwrap().flatten();
        let files = files.filter(|file| file.file_name().to_string_lossy().starts_with("snapshot-"));
        let files = Vec::from_iter(files.map(|file| (file.file_name(), std::fs::read(file.path()).unwrap())));
        move |cluster| {
            let receiver = cluster.node(to);
            for (name, content) in files {
                std::fs::write(receiver.files.data().join(name), content).unwrap();
            }
            let message = Message {
                from: id(from),
                to: id(to),
                term,
                body: Body::InstallSnapshot(raft_core::InstallSnapshot { snapshot }.into()),
            };
            let arrival = PeerEvent::Packet(id(from), Packet::Message(GroupId::FIRST, message));
            receiver.process.as_mut().unwrap().node.engine.on_peer(arrival);
        }
    }

    pub(crate) fn set_sync_time(&mut self, node: u64, ticks: RangeInclusive<u64>) {
        self.node(node).sync_time = ticks.start() * TICK..ticks.end() * TICK + 1;
    }

    /// Keeps a node's writes from finishing, without telling its driver.
    pub(crate) fn hang_disk(&mut self, node: u64, hangs: bool) {
        self.node(node).is_disk_hung = hangs;
    }

    pub(crate) fn hang_machine(&mut self, node: u64, hangs: bool) {
        self.node(node).stalled_until = if hangs { u64::MAX } else { 0 };
    }

    pub(crate) fn copy_disk(&mut self, node: u64) {
        damage::back_up(&mut self.requests.cluster, id(node)).unwrap();
    }

    pub(crate) fn restore_disk(&mut self, node: u64) {
        assert_eq!(damage::restore(&mut self.requests.cluster, id(node)), Ok(true));
    }

    pub(crate) fn wipe_disk(&mut self, node: u64) {
        damage::wipe(&mut self.requests.cluster, id(node)).unwrap();
    }

    /// Leaves it to the test to check the states, and which nodes stop.
    pub(crate) fn allow_divergence(&mut self) {
        self.requests.cluster.allow_divergence();
        self.requests.cluster.report.add(Mark::OtherState);
    }
}
