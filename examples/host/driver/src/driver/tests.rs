//! Runs clusters of drivers without threads, sockets, files or clocks. Messages get lost and overtake each
//! other, nodes crash while they write, and every answer to a client is checked.

// These clusters cover the driver that runs its own applier. The simulation covers `Driver::open`.
#![allow(deprecated)]

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::{
    Config, InitialState, MemoryStorage, ReadError, ReadMode, Ready, RoleKind, Storage, StorageError,
};
use raft_proto::{
    Body, ConfChangeV2, Entries, Heartbeat, Index, LogPosition, Message, NodeId, Snapshot, SnapshotMetadata,
    Term,
};

use super::*;
use crate::address_book::{AddressBook, Uid};
use crate::disk::WriteBatch;
use crate::machine::{StateMachine, WriteSnapshot};
use crate::oneshot;
use crate::parts::upgrades;

mod backlog;
mod channel;
mod copies;
mod divergence;
mod healing;
mod health;
mod leading;
mod listing;
mod membership;
mod succession;
mod waiting;

const NODES: u64 = 3;

/// The log and the snapshot of a node. They outlive the driver.
#[derive(Clone)]
struct Disk(Rc<RefCell<MemoryStorage>>);

impl Storage for Disk {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        self.0.borrow().initial_state()
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        self.0.borrow().first_index()
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        self.0.borrow().last_index()
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.0.borrow().term(index)
    }

    fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        self.0.borrow().entries(range, max_bytes)
    }

    fn snapshot(&self, at_least: Index, to: NodeId) -> Result<Snapshot, StorageError> {
        self.0.borrow().snapshot(at_least, to)
    }
}

impl Disk {
    fn write(&self, batch: &WriteBatch) {
        let mut storage = self.0.borrow_mut();
        if let Some(snapshot) = &batch.snapshot {
            storage.apply_snapshot(snapshot.clone()).unwrap();
        }
        for entries in batch.entries.batches() {
            storage.append(entries).unwrap();
        }
        if let Some(hard_state) = batch.hard_state {
            storage.set_hard_state(hard_state);
        }
    }
}

/// The commands that were applied, in order. The answer to a command is its place.
#[derive(Debug, Default)]
struct List(Vec<u64>);

impl StateMachine for List {
    type Output = usize;
    const COMMAND_VERSION: u32 = 2;

    fn apply(&mut self, _: Index, command: &Bytes) -> usize {
        self.0.push(u64::from_be_bytes(command[..].try_into().unwrap()));
        self.0.len()
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let bytes: Vec<u8> = self.0.iter().flat_map(|command| command.to_be_bytes()).collect();
        Box::new(move |to| to.write_all(&bytes))
    }

    fn digest(&mut self) -> Option<WriteSnapshot> {
        Some(self.snapshot())
    }

    fn restore(from: &mut dyn io::Read) -> io::Result<List> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        Ok(List(bytes.chunks(8).map(|command| u64::from_be_bytes(command.try_into().unwrap())).collect()))
    }
}

struct Node {
    id: NodeId,
    disk: Disk,
    driver: Option<Driver<List, Disk>>,
    /// Writes that aren't durable yet.
    pending: VecDeque<DiskWrite>,
    /// The snapshots that it has made.
    made: Vec<Snapshot>,
}

/// A write or read that isn't answered yet.
enum Call {
    Write {
        command: u64,
        answer: oneshot::Receiver<Result<Applied<usize>, WriteError>>,
    },
    /// `known` is the number of commands that were acknowledged before.
    Read {
        node: usize,
        known: usize,
        answer: oneshot::Receiver<Result<(), ReadError>>,
    },
}

/// The release that a node runs, and whether it detects divergence.
#[derive(Clone, Copy, PartialEq)]
enum Program {
    /// Knows only the first protocol, and keeps no timeline in its snapshots.
    Earlier,
    Undetecting,
    Detecting,
}

/// A message, a relay, or the notice that a group sleeps.
enum Sent {
    Message(Message),
    Relay { from: NodeId, to: NodeId, relay: Relay },
    Sleep { from: NodeId, to: NodeId, sleep: Sleep },
}

/// Another node is reachable or not.
struct News {
    /// The place of the node that learns it.
    at: usize,
    peer: NodeId,
    is_connected: bool,
}

struct Cluster {
    rng: Rng,
    nodes: Vec<Node>,
    programs: [Program; 3],
    lease_reads: bool,
    network: Vec<Sent>,
    /// Nodes learn this later, in this order.
    news: VecDeque<News>,
    /// A node that no message reaches or leaves.
    cut_off: Option<NodeId>,
    /// The snapshots in flight, if they must be late.
    late: Option<Vec<Message>>,
    /// The nodes that have stopped because their data has diverged, if that may happen.
    diverged: Option<Vec<NodeId>>,
    calls: Vec<Call>,
    /// The place of each acknowledged command.
    places: BTreeMap<usize, u64>,
    commands: u64,
    reads: usize,
}

fn id(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

/// Restores the state from a snapshot, which begins with the length of the book.
fn restored(snapshot: &Snapshot) -> State<List> {
    let (len, rest) = snapshot.data.split_first_chunk().unwrap();
    let (book, mut state) = rest.split_at(usize::from_be_bytes(*len));
    let machine = List::restore(&mut state).unwrap();
    State { metadata: snapshot.metadata.clone(), book: AddressBook::decode(book), machine }
}

impl Cluster {
    fn new(seed: u64) -> Cluster {
        Cluster::with(seed, false)
    }

    fn with(seed: u64, lease_reads: bool) -> Cluster {
        let disk = || Disk(Rc::new(RefCell::new(MemoryStorage::new_cluster((1..=NODES).map(id)))));
        let nodes = (1..=NODES).map(|n| Node {
            id: id(n),
            disk: disk(),
            driver: None,
            pending: VecDeque::new(),
            made: Vec::new(),
        });
        let mut cluster = Cluster {
            rng: Rng::with_seed(seed),
            nodes: nodes.collect(),
            programs: [Program::Earlier; 3],
            lease_reads,
            network: Vec::new(),
            news: VecDeque::new(),
            cut_off: None,
            late: None,
            diverged: None,
            calls: Vec::new(),
            places: BTreeMap::new(),
            commands: 0,
            reads: 0,
        };
        (0..cluster.nodes.len()).for_each(|at| cluster.start(at));
        cluster
    }

    fn start(&mut self, at: usize) {
        let seed = self.rng.u64(..);
        let node = &mut self.nodes[at];
        let snapshot = node.disk.snapshot(Index::ZERO, node.id).ok();
        let conf_state = node.disk.initial_state().unwrap().conf_state;
        let fresh = || State {
            metadata: SnapshotMetadata { conf_state, ..SnapshotMetadata::default() },
            book: AddressBook::default(),
            machine: List::default(),
        };
        let config = Config { lease_reads: self.lease_reads, ..Config::new(node.id, seed) };
        let options = DriverOptions { snapshot_every: 20, ..DriverOptions::new(config, Uid(node.id.get())) };
        let state = snapshot.as_ref().map_or_else(fresh, restored);
        let mut driver = Driver::new(options, node.disk.clone(), state).unwrap();
        driver.replace_lost_leaders();
        if self.programs[at] == Program::Detecting {
            driver.detect_divergence();
        }
        node.driver = Some(driver);
        self.report(at);
    }

    /// Tells a node and the others whether they can reach each other.
    fn report(&mut self, at: usize) {
        let is_up = |node: &Node| node.driver.is_some() && self.cut_off != Some(node.id);
        let node = &self.nodes[at];
        for (other, peer) in self.nodes.iter().enumerate().filter(|(other, _)| *other != at) {
            let is_connected = is_up(node) && is_up(peer);
            self.news.push_back(News { at, peer: peer.id, is_connected });
            self.news.push_back(News { at: other, peer: node.id, is_connected });
        }
    }

    fn learn(&mut self) {
        let Some(News { at, peer, is_connected }) = self.news.pop_front() else { return };
        let Some(driver) = &mut self.nodes[at].driver else { return };
        let is_new = [at, peer.get() as usize - 1].iter().all(|at| self.programs[*at] != Program::Earlier);
        driver.knows_protocol(peer, u32::from(is_new));
        if is_connected { driver.on_connected(peer, Uid(peer.get())) } else { driver.on_disconnected(peer) }
    }

    /// Counts a tick, unless the node is asleep.
    fn tick(&mut self, at: usize) {
        let Some(driver) = self.nodes[at].driver.as_mut().filter(|driver| !driver.is_asleep()) else {
            return;
        };
        let Some(sleep) = driver.fall_asleep() else { return driver.tick() };
        let from = self.nodes[at].id;
        let others = self.nodes.iter().map(|node| node.id).filter(|to| *to != from);
        self.network.extend(others.map(|to| Sent::Sleep { from, to, sleep }));
    }

    /// Loses everything but the disk, which may still have received some of the pending writes.
    fn crash(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let written = self.rng.usize(0..=node.pending.len());
        node.pending.drain(..).take(written).for_each(|write| node.disk.write(&write.batch));
        node.driver = None;
        self.report(at);
    }

    /// Does the node's work, except for writing to disk.
    fn work(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let Some(driver) = &mut node.driver else { return };
        if let Some(job) = driver.due_digest() {
            driver.digest_made(job.run(|| false));
        }
        let relays = driver.relays().into_iter();
        self.network.extend(relays.map(|(to, relay)| Sent::Relay { from: node.id, to, relay }));
        loop {
            let work = driver.work();
            if let Some(diverged) = &mut self.diverged
                && work.as_ref().is_err_and(Fatal::is_divergence)
            {
                diverged.push(node.id);
                return self.crash(at);
            }
            let Some(work) = work.unwrap() else { break };
            self.network.extend(work.messages.into_iter().map(Sent::Message));
            node.pending.extend(work.write);
        }
        if let Some(mut job) = driver.due_snapshot() {
            if self.programs[at] == Program::Earlier {
                job.book.timeline = Default::default();
            }
            let book = job.book.encode();
            let mut data = [&book.len().to_be_bytes(), &book[..]].concat();
            (job.write)(&mut data).unwrap();
            let snapshot = Snapshot { metadata: job.metadata, data: data.into() };
            driver.snapshot_made(Ok(&snapshot));
            let kept = driver.kept_after().unwrap_or(snapshot.metadata.index).min(snapshot.metadata.index);
            let mut storage = node.disk.0.borrow_mut();
            let last = storage.last_index().unwrap();
            node.made.push(snapshot.clone());
            storage.set_snapshot(snapshot);
            if kept >= storage.first_index().unwrap() && kept <= last {
                storage.compact(kept).unwrap();
            }
        }
    }

    fn persist(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let (Some(write), Some(driver)) = (node.pending.pop_front(), &mut node.driver) else { return };
        node.disk.write(&write.batch);
        self.network.extend(write.messages.into_iter().map(Sent::Message));
        driver.persisted(write.number, write.batch.snapshot.as_ref().map(restored)).unwrap();
    }

    fn deliver(&mut self, sent: Sent) {
        match sent {
            Sent::Message(message) => self.deliver_message(message),
            Sent::Sleep { from, to, .. } | Sent::Relay { from, to, .. }
                if [Some(from), Some(to)].contains(&self.cut_off) => {}
            Sent::Relay { from, to, relay } => {
                if let Some(driver) = &mut self.nodes[to.get() as usize - 1].driver {
                    driver.on_relay(from, relay);
                }
            }
            Sent::Sleep { from, to, sleep } => {
                let at = usize::try_from(to.get()).unwrap() - 1;
                if let Some(driver) = &mut self.nodes[at].driver {
                    driver.sleep(from, sleep);
                }
            }
        }
    }

    fn deliver_message(&mut self, message: Message) {
        if [Some(message.from), Some(message.to)].contains(&self.cut_off) {
            return;
        }
        let at = usize::try_from(message.to.get()).unwrap() - 1;
        let is_snapshot = matches!(message.body, raft_proto::Body::InstallSnapshot(_));
        if let Some(late) = self.late.as_mut().filter(|_| is_snapshot) {
            return late.push(message);
        }
        let sent = is_snapshot.then_some((message.from, message.to));
        if let Some(driver) = &mut self.nodes[at].driver {
            driver.step(message);
        }
        if let Some((from, to)) = sent
            && let Some(driver) = &mut self.nodes[usize::try_from(from.get()).unwrap() - 1].driver
        {
            driver.snapshot_sent(to, true);
        }
    }

    fn call(&mut self, at: usize) {
        let Some(driver) = &mut self.nodes[at].driver else { return };
        if self.rng.bool() {
            self.commands += 1;
            let (sender, answer) = oneshot::channel();
            let command = Bytes::copy_from_slice(&self.commands.to_be_bytes());
            driver.write(vec![Write { number: self.commands, command, answer: sender }]);
            self.calls.push(Call::Write { command: self.commands, answer });
        } else {
            let (sender, answer) = oneshot::channel();
            driver.read(vec![Read { mode: ReadMode::Quorum, answer: sender }]);
            let known = self.places.last_key_value().map_or(0, |(place, _)| *place);
            self.calls.push(Call::Read { node: at, known, answer });
        }
    }

    /// Checks the answers that have arrived.
    fn check(&mut self) {
        for mut call in std::mem::take(&mut self.calls) {
            match &mut call {
                Call::Write { command, answer } => match answer.try_recv() {
                    Ok(Ok(applied)) => {
                        let before = self.places.insert(applied.output, *command);
                        assert_eq!(before, None, "two commands have the place {}", applied.output);
                    }
                    Ok(Err(_)) | Err(oneshot::error::TryRecvError::Closed) => {}
                    Err(oneshot::error::TryRecvError::Empty) => self.calls.push(call),
                },
                Call::Read { node, known, answer } => match answer.try_recv() {
                    Ok(Ok(())) => {
                        let driver = self.nodes[*node].driver.as_ref().unwrap();
                        let found = driver.machine().read().0.len();
                        assert!(
                            found >= *known,
                            "a read found {found} commands after {known} were acknowledged"
                        );
                        self.reads += 1;
                    }
                    Ok(Err(_)) | Err(oneshot::error::TryRecvError::Closed) => {}
                    Err(oneshot::error::TryRecvError::Empty) => self.calls.push(call),
                },
            }
        }
    }

    fn step(&mut self) {
        let at = self.rng.usize(0..self.nodes.len());
        match self.rng.u32(0..1_000) {
            0..150 => self.tick(at),
            150..200 => self.learn(),
            200..750 if !self.network.is_empty() => {
                let next = self.rng.usize(0..self.network.len().min(4));
                let message = self.network.remove(next);
                if self.rng.u32(0..20) > 0 {
                    self.deliver(message);
                }
            }
            750..900 => self.persist(at),
            900..995 => self.call(at),
            996 => {
                let before = std::mem::take(&mut self.cut_off);
                self.cut_off = before.xor(Some(self.nodes[at].id));
                (0..self.nodes.len()).for_each(|at| self.report(at));
            }
            995 if self.nodes.iter().all(|node| node.driver.is_some()) => self.crash(at),
            _ => {
                if let Some(down) = self.nodes.iter().position(|node| node.driver.is_none()) {
                    self.start(down);
                }
            }
        }
        (0..self.nodes.len()).for_each(|at| self.work(at));
        self.check();
    }

    /// Lets every node count a tick, write and receive everything.
    fn round(&mut self) {
        self.learn();
        for at in 0..self.nodes.len() {
            if self.nodes[at].driver.is_none() {
                self.start(at);
            }
            self.tick(at);
            while !self.nodes[at].pending.is_empty() {
                self.persist(at);
            }
            self.work(at);
        }
        std::mem::take(&mut self.network).into_iter().for_each(|message| self.deliver(message));
        (0..self.nodes.len()).for_each(|at| self.work(at));
        self.check();
    }

    fn until(&mut self, done: impl Fn(&Cluster) -> bool) {
        for _ in 0..500 {
            if done(self) {
                return;
            }
            self.round();
        }
        panic!("it takes too long");
    }

    /// Repairs everything, and waits until all nodes have the same state.
    fn settle(&mut self) {
        self.cut_off = None;
        (0..self.nodes.len()).for_each(|at| self.report(at));
        for round in 0..500 {
            if round == 250 {
                // The clients that are still waiting give up.
                self.calls.clear();
            }
            self.round();
        }
        let lists: Vec<Vec<u64>> =
            self.nodes.iter().map(|node| node.driver.as_ref().unwrap().machine().read().0.clone()).collect();
        assert!(lists.windows(2).all(|two| two[0] == two[1]), "{lists:?}");
        assert!(self.is_asleep(), "an idle group costs nothing");
        for (place, command) in &self.places {
            assert_eq!(lists[0].get(place - 1), Some(command), "an acknowledged command is lost");
        }
    }
}

impl Cluster {
    fn is_asleep(&self) -> bool {
        self.nodes.iter().flat_map(|node| &node.driver).all(Driver::is_asleep)
    }

    /// Returns the place of the leader of the latest term.
    fn leader(&self) -> Option<usize> {
        let leads = |at: &usize| {
            let raft = self.nodes[*at].driver.as_ref()?.raft();
            (raft.role() == RoleKind::Leader).then(|| (raft.term(), *at))
        };
        (0..self.nodes.len()).filter_map(|at| leads(&at)).max().map(|(_, at)| at)
    }
}

#[test]
fn a_version_of_commands_counts_once_all_members_know_it() {
    let mut cluster = Cluster::new(0);
    cluster.settle();
    let versions = |cluster: &Cluster| -> Vec<u32> {
        let drivers = cluster.nodes.iter().flat_map(|node| &node.driver);
        drivers.map(|driver| driver.machine().command_version()).collect()
    };
    // All members have connected before, so each counts although it hasn't told its version.
    cluster
        .nodes
        .iter_mut()
        .flat_map(|node| &mut node.driver)
        .for_each(Driver::upgrade_without_absent_members);
    for updated in [2, 3, 1] {
        assert_eq!(versions(&cluster), [1, 1, 1], "node {updated} isn't updated yet");
        for node in &mut cluster.nodes {
            node.driver.as_mut().unwrap().knows_commands(id(updated), 2);
        }
        cluster.settle();
    }
    assert_eq!(versions(&cluster), [2, 2, 2]);

    // An earlier program doesn't open a machine on disk that has applied this log.
    let log = &cluster.nodes[0].disk;
    let open = |known| upgrades::check_applied_versions(log, Index::ZERO, log.last_index().unwrap(), known);
    assert_eq!([1, 2].map(open), [Err(Fatal::Outdated { used: 2, known: 1 }), Ok(())]);

    // After a restart, no node has said anything. The log may have such commands nevertheless.
    (0..3).for_each(|at| cluster.crash(at));
    cluster.settle();
    assert_eq!(versions(&cluster), [2, 2, 2]);

    let leader = cluster.leader().unwrap();
    let driver = cluster.nodes[leader].driver.as_mut().unwrap();
    driver.on_connected(id(4), Uid(4));
    driver.knows_commands(id(4), 1);
    let (answer, mut answered) = oneshot::channel();
    let changes = ConfChangeV2::add_voter(id(4)).changes;
    driver.change(Change { changes, book: AddressBook::default(), force: false, answer });
    let refused = answered.try_recv().unwrap().unwrap_err().to_string();
    assert!(refused.contains("node 4 runs an earlier version"), "{refused}");
}

#[test]
fn a_message_can_not_end_all_elections() {
    let mut cluster = Cluster::new(0);
    cluster.settle();
    let term = |cluster: &Cluster| cluster.nodes[0].driver.as_ref().unwrap().raft().term();
    let before = term(&cluster);
    for from in [2, 3].map(id) {
        let body = Body::Heartbeat(Heartbeat::default());
        let term = Term::new(u64::MAX / 2);
        cluster.deliver(Sent::Message(Message { from, to: id(1), term, body }));
    }
    assert_eq!(term(&cluster), before);
    cluster.settle();
}

#[test]
fn every_answer_to_a_client_is_true() {
    let (mut writes, mut reads) = (0, 0);
    for seed in 0..cases::of(40) {
        let mut cluster = Cluster::new(seed);
        for _ in 0..10_000 {
            cluster.step();
        }
        cluster.settle();
        writes += cluster.places.len();
        reads += cluster.reads;
    }
    assert!(writes.min(reads) as u64 > cases::of(1_000), "{writes} writes, {reads} reads");
}

#[test]
fn a_snapshot_of_a_replaced_leader_is_installed() {
    let mut cluster = Cluster::new(1);
    cluster.settle();
    let old = cluster.leader().unwrap();
    let (next, behind) = ((old + 1) % cluster.nodes.len(), (old + 2) % cluster.nodes.len());
    let cut_off = |cluster: &mut Cluster, at: Option<usize>| {
        cluster.cut_off = at.map(|at| cluster.nodes[at].id);
        (0..cluster.nodes.len()).for_each(|at| cluster.report(at));
    };
    cut_off(&mut cluster, Some(behind));
    cluster.late = Some(Vec::new());
    for number in 0..60_u64 {
        let write = Write {
            number,
            command: Bytes::copy_from_slice(&number.to_be_bytes()),
            answer: oneshot::channel().0,
        };
        cluster.nodes[old].driver.as_mut().unwrap().write(vec![write]);
        cluster.round();
    }
    cut_off(&mut cluster, None);
    cluster.until(|cluster| cluster.late.iter().any(|late| !late.is_empty()));
    let late = cluster.late.as_mut().unwrap().remove(0);

    cut_off(&mut cluster, Some(old));
    let driver = |cluster: &Cluster, at: usize| cluster.nodes[at].driver.as_ref().unwrap().status(0);
    let next = cluster.nodes[next].id.get();
    cluster.until(|cluster| driver(cluster, behind).leader == Some(next));
    assert!(late.term.get() < driver(&cluster, behind).term);
    let before = driver(&cluster, behind).applied;
    cluster.nodes[behind].driver.as_mut().unwrap().step(late);
    // Later snapshots don't arrive.
    cluster.until(|cluster| driver(cluster, behind).applied > before);
}

/// If a leader fails while it sends a snapshot, the next one can continue.
#[test]
fn all_nodes_make_the_same_snapshots() {
    for seed in 0..8 {
        let mut cluster = Cluster::new(seed);
        cluster.until(|cluster| cluster.leader().is_some());
        // Each node applies the entries in batches of its own, which are shorter than the time between
        // snapshots.
        for _ in 0..20_000 {
            let at = cluster.rng.usize(0..cluster.nodes.len());
            match cluster.rng.u32(0..20) {
                0 => (0..cluster.nodes.len()).for_each(|at| cluster.tick(at)),
                1..3 => cluster.call(at),
                3..12 => {
                    let first = cluster.network.len().min(4);
                    let messages: Vec<Sent> = cluster.network.drain(..first).collect();
                    messages.into_iter().for_each(|message| cluster.deliver(message));
                }
                _ => cluster.persist(at),
            }
            cluster.work(at);
        }
        cluster.settle();
        let made = |at: usize| &cluster.nodes[at].made;
        assert!(made(0).len() > 5 && (1..3).all(|at| made(at) == made(0)), "seed {seed}");
    }
}
