//! Runs the workloads of replication on omnipaxos.
//!
//! Its log holds a type of the user's choice, and clones it for each follower and for the state machine. The
//! fastest type depends on the size of a command, so each workload runs with several.

use std::fmt::Debug;

use bytes::Bytes;
use omnipaxos::messages::Message;
use omnipaxos::storage::{Entry, NoSnapshot};
use omnipaxos::util::LogEntry;
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;

use workloads::harness::replicate::{Grown, Load, Pipeline, Replicate};
use workloads::harness::{COMPACT_EVERY, COMPACT_KEEPS, Replica, Scale, Setup, Spec, Tally, Workload};

/// Returns the workloads. Each name is that of our workload, a slash, and the type of the commands.
pub fn all() -> Vec<Spec> {
    Vec::from([
        Spec::new("W1/Vec", "proposal", single::<Vec<u8>>),
        Spec::new("W1/Bytes", "proposal", single::<Bytes>),
        Spec::new("W1/array", "proposal", single::<[u8; 16]>),
        Spec::new("W1q/Vec", "proposal", single::<Vec<u8>>),
        Spec::new("W1q/Bytes", "proposal", single::<Bytes>),
        Spec::new("W1q/array", "proposal", single::<[u8; 16]>),
        Spec::new("W6/Vec", "proposal", pipelined::<Vec<u8>>),
        Spec::new("W6/Bytes", "proposal", pipelined::<Bytes>),
        Spec::new("W6/array", "proposal", pipelined::<[u8; 256]>),
        Spec::new("W2/Vec", "proposal", batches::<Vec<u8>>),
        Spec::new("W2/Bytes", "proposal", batches::<Bytes>),
        Spec::new("W2/array", "proposal", batches::<[u8; 256]>),
        Spec::new("W14a/Vec", "entry", small_batches::<Vec<u8>>),
        Spec::new("W14a/Bytes", "entry", small_batches::<Bytes>),
        Spec::new("W14a/array", "entry", small_batches::<[u8; 16]>),
    ])
}

fn single<D: Data>(_: Scale) -> Box<dyn Workload> {
    Replicate::<Paxos<D, 1>>::boxed(Setup::of(3), Load::single(16))
}

fn pipelined<D: Data>(_: Scale) -> Box<dyn Workload> {
    Box::new(Pipeline::<Paxos<D, 1>>::new(256))
}

fn batches<D: Data>(_: Scale) -> Box<dyn Workload> {
    Replicate::<Paxos<D, 64>>::boxed(Setup::of(3), Load::batches(256))
}

fn small_batches<D: Data>(_: Scale) -> Box<dyn Workload> {
    Grown::<Paxos<D, 64>>::boxed(Setup::of(3), 1_000, 3)
}

/// A type for the bytes of a command.
trait Data: AsRef<[u8]> + TryFrom<Vec<u8>, Error: Debug> + Clone + Debug + 'static {}

impl<D: AsRef<[u8]> + TryFrom<Vec<u8>, Error: Debug> + Clone + Debug + 'static> Data for D {}

#[derive(Clone, Debug)]
struct Command<D>(D);

impl<D: Data> Entry for Command<D> {
    type Snapshot = NoSnapshot;
}

/// A node that replicates commands of type `D` as soon as it has `BATCH` of them.
struct Paxos<D: Data, const BATCH: usize> {
    node: OmniPaxos<Command<D>, MemoryStorage<Command<D>>>,
    tally: Tally,
    compacts: bool,
}

impl<D: Data, const BATCH: usize> Paxos<D, BATCH> {
    fn applied(&self) -> usize {
        self.tally.count as usize
    }

    fn apply(&mut self) {
        for entry in &self.node.read_decided_suffix(self.applied()).unwrap() {
            let LogEntry::Decided(Command(data)) = entry else { panic!("{entry:?} is not a command") };
            self.tally.apply(data.as_ref());
        }
        // The leader trims the logs of all nodes.
        let index = self.applied().saturating_sub(COMPACT_KEEPS as usize);
        if self.compacts && index >= self.node.get_compacted_idx() + COMPACT_EVERY as usize && self.leads() {
            self.node.trim(Some(index)).unwrap();
        }
    }
}

impl<D: Data, const BATCH: usize> Replica for Paxos<D, BATCH> {
    type Message = Message<Command<D>>;

    type Buffer = Vec<Self::Message>;

    fn start(pid: u64, setup: &Setup) -> Self {
        let cluster = ClusterConfig { configuration_id: 1, nodes: setup.members(), flexible_quorum: None };
        let server = ServerConfig { pid, batch_size: BATCH, ..ServerConfig::default() };
        let node = cluster.build_for_server(server, MemoryStorage::default()).unwrap();
        Paxos { node, tally: Tally::default(), compacts: setup.compacts }
    }

    fn campaign(&mut self) {
        self.node.try_become_leader();
    }

    fn leads(&self) -> bool {
        self.node.get_current_leader() == Some((self.node.get_pid(), true))
    }

    fn propose(&mut self, data: Vec<u8>) {
        self.node.append(Command(data.try_into().unwrap())).unwrap();
    }

    fn propose_batch(&mut self, data: impl Iterator<Item = Vec<u8>>) {
        data.for_each(|data| self.propose(data));
    }

    fn step(&mut self, message: Self::Message) {
        self.node.handle_incoming(message);
    }

    #[inline(always)]
    fn handle(&mut self, messages: &mut Self::Buffer, mut send: impl FnMut(u64, Self::Message)) -> bool {
        self.node.take_outgoing_messages(messages);
        let (sends, applies) = (!messages.is_empty(), self.node.get_decided_idx() > self.applied());
        if sends {
            for message in messages.drain(..) {
                send(message.get_receiver(), message);
            }
        }
        if applies {
            self.apply();
        }
        sends || applies
    }

    fn tally(&self) -> Tally {
        self.tally
    }
}
