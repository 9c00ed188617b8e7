//! Three nodes with the real driver and store, on simulated time. Messages take 10 to 80 ms, and one node at
//! a time is paused, partitioned or restarted.

use std::mem;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::{Config, MemoryStorage, NodeId};
use raft_etcd::messages::Write as EtcdWrite;
use raft_host::driver::{Applied, Driver, DriverOptions, State, Write, WriteError, oneshot};
use raft_host::{AddressBook, Uid};
use raft_kv::command::{KNOWN, etcd};
use raft_kv::machine::{Answer, Machine, Replica};
use raft_proto::{ConfState, Message, SnapshotMetadata};

/// The time between two steps of the simulation.
pub(super) const STEP: Duration = Duration::from_millis(10);

pub(super) type Pending = oneshot::Receiver<Result<Applied<Answer>, WriteError>>;

pub(super) struct Node {
    pub(super) driver: Driver<Replica, MemoryStorage>,
    /// The number of its starts.
    pub(super) starts: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Paused,
    Partitioned,
}

pub(super) struct Cluster {
    pub(super) rng: Rng,
    pub(super) now: Duration,
    pub(super) nodes: Vec<Node>,
    /// The time of the last fault, or of its end.
    pub(super) disturbed: Duration,
    /// Messages and proposals in flight, with the time at which they arrive.
    messages: Vec<(Duration, Message)>,
    proposals: Vec<(Duration, usize, Write<Answer>)>,
    fault: Option<(usize, Fault, Duration)>,
}

fn members() -> ConfState {
    ConfState::of_voters((1..=3).filter_map(NodeId::new))
}

fn start(at: usize, seed: u64, storage: MemoryStorage) -> Driver<Replica, MemoryStorage> {
    let id = NodeId::new(at as u64 + 1).unwrap();
    let metadata = SnapshotMetadata { conf_state: members(), ..SnapshotMetadata::default() };
    let state = State { metadata, book: AddressBook::default(), machine: Replica::default() };
    let options = DriverOptions::new(Config::new(id, seed), Uid(id.get()));
    Driver::new(DriverOptions { snapshot_every: u64::MAX, ..options }, storage, state).unwrap()
}

pub(super) fn encode(write: EtcdWrite) -> Bytes {
    etcd::encode_for(write, KNOWN).unwrap()
}

impl Node {
    pub(super) fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        read(&self.driver.machine().read())
    }
}

impl Cluster {
    pub(super) fn new(seed: u64) -> Cluster {
        let node =
            |at| Node { driver: start(at, seed, MemoryStorage::with_conf_state(members())), starts: 1 };
        let (now, disturbed, messages, proposals) = Default::default();
        let (rng, nodes) = (Rng::with_seed(seed), (0..3).map(node).collect());
        Cluster { rng, now, nodes, disturbed, messages, proposals, fault: None }
    }

    pub(super) fn runs(&self, at: usize) -> bool {
        !self.has(at, Fault::Paused)
    }

    fn has(&self, at: usize, fault: Fault) -> bool {
        self.fault.is_some_and(|it| (it.0, it.1) == (at, fault))
    }

    /// Returns the node that has applied most.
    pub(super) fn latest(&self) -> &Node {
        self.nodes.iter().max_by_key(|node| node.read(Machine::applied)).unwrap()
    }

    fn arrival(&mut self) -> Duration {
        self.now + STEP * self.rng.u32(1..=8)
    }

    /// Sends a command to the node that this one takes for the leader. It arrives late, perhaps in another
    /// term, even if both are the same.
    pub(super) fn propose(&mut self, at: usize, command: Bytes) -> Pending {
        let (answer, pending) = oneshot::channel();
        if let Some(leader) = self.nodes[at].driver.view().leader {
            let arrival = self.arrival();
            self.proposals.push((arrival, leader.get() as usize - 1, Write { number: 0, command, answer }));
        }
        pending
    }

    /// Advances by a [`STEP`]. A fault begins with a chance of one in `calm`.
    pub(super) fn step(&mut self, calm: u32) {
        self.now += STEP;
        self.disturb(calm);
        for (arrival, message) in mem::take(&mut self.messages) {
            let [from, to] = [message.from, message.to].map(|id| id.get() as usize - 1);
            if arrival > self.now || !self.runs(to) {
                self.messages.push((arrival, message));
            } else if !self.has(from, Fault::Partitioned) && !self.has(to, Fault::Partitioned) {
                self.nodes[to].driver.step(message);
            }
        }
        for (arrival, to, write) in mem::take(&mut self.proposals) {
            match arrival <= self.now && self.runs(to) {
                true => self.nodes[to].driver.write(vec![write]),
                false => self.proposals.push((arrival, to, write)),
            }
        }
        (0..3).for_each(|at| self.work(at));
    }

    fn disturb(&mut self, calm: u32) {
        if self.fault.is_some() {
            self.disturbed = self.now;
            self.fault = self.fault.filter(|(.., until)| self.now < *until);
        } else if self.rng.u32(0..calm) == 0 {
            let leader = self.latest().driver.view().leader.filter(|_| self.rng.bool());
            let at = leader.map_or(self.rng.usize(0..3), |id| id.get() as usize - 1);
            let until = self.now + STEP * self.rng.u32(10..500);
            self.disturbed = self.now;
            match self.rng.u32(0..3) {
                0 => self.fault = Some((at, Fault::Paused, until)),
                1 => self.fault = Some((at, Fault::Partitioned, until)),
                _ => {
                    let node = &mut self.nodes[at];
                    node.driver = start(at, self.rng.u64(..), node.driver.storage_mut().clone());
                    node.starts += 1;
                }
            }
        }
    }

    fn work(&mut self, at: usize) {
        if !self.runs(at) {
            return;
        }
        let (driver, mut sent) = (&mut self.nodes[at].driver, Vec::new());
        if self.now.as_millis().is_multiple_of(100) {
            driver.tick();
        }
        while let Some(work) = driver.work().unwrap() {
            sent.extend(work.messages);
            let Some(write) = work.write else { continue };
            write.batch.entries.batches().for_each(|entries| driver.storage_mut().append(entries).unwrap());
            write.batch.hard_state.into_iter().for_each(|state| driver.storage_mut().set_hard_state(state));
            sent.extend(write.messages);
            driver.persisted(write.number, None).unwrap();
        }
        for message in sent {
            let arrival = self.arrival();
            self.messages.push((arrival, message));
        }
    }
}
