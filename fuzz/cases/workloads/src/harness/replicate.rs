//! W1 to W6, W12 and W14: proposals to an idle cluster, to a busy one, and to one with a long log.

use super::cluster::{Cluster, Payloads, place};
use super::{COMPACT_EVERY, Meter, Replica, Setup, Workload};

/// The size and grouping of proposals.
#[derive(Clone, Copy)]
pub struct Load {
    size: usize,
    /// The number of proposals before each pump.
    count: usize,
    in_one_call: bool,
}

impl Load {
    /// Proposes commands of `size` bytes one at a time.
    pub fn single(size: usize) -> Load {
        Load { size, count: 1, in_one_call: false }
    }

    /// Proposes 64 commands in one call.
    pub fn batches(size: usize) -> Load {
        Load { size, count: 64, in_one_call: true }
    }

    /// Proposes 64 commands in 64 calls.
    pub fn calls(size: usize) -> Load {
        Load { size, count: 64, in_one_call: false }
    }
}

/// Proposes and pumps repeatedly.
pub struct Replicate<N: Replica> {
    cluster: Cluster<N>,
    payloads: Payloads,
    load: Load,
}

impl<N: Replica + 'static> Replicate<N> {
    /// Creates a cluster under this load.
    pub fn boxed(setup: Setup, load: Load) -> Box<dyn Workload> {
        let cluster = Cluster::elected(&setup);
        Box::new(Replicate::<N> { cluster, payloads: Payloads::new(load.size), load })
    }
}

impl<N: Replica> Workload for Replicate<N> {
    fn round(&mut self, meter: &mut dyn Meter) -> u64 {
        let Replicate { cluster, payloads, load } = self;
        let before = payloads.proposed().count;
        meter.measure(&mut || {
            while payloads.proposed().count - before < COMPACT_EVERY {
                if load.in_one_call {
                    cluster.nodes[0].propose_batch(payloads.batch(load.count));
                } else {
                    payloads.batch(load.count).for_each(|data| cluster.nodes[0].propose(data));
                }
                cluster.pump();
            }
        });
        payloads.proposed().count - before
    }

    fn check(&mut self) {
        self.cluster.check(self.payloads.proposed());
    }
}

/// W6: one proposal per turn, while earlier ones are in flight. Messages arrive in the next turn.
pub struct Pipeline<N: Replica> {
    cluster: Cluster<N>,
    payloads: Payloads,
    /// The messages that arrive in the next turn.
    next: Vec<Vec<N::Message>>,
}

impl<N: Replica> Pipeline<N> {
    /// Creates three nodes and commands of `size` bytes.
    pub fn new(size: usize) -> Pipeline<N> {
        let cluster = Cluster::elected(&Setup::of(3));
        let next = cluster.nodes.iter().map(|_| Vec::new()).collect();
        Pipeline { cluster, payloads: Payloads::new(size), next }
    }
}

impl<N: Replica> Workload for Pipeline<N> {
    fn round(&mut self, meter: &mut dyn Meter) -> u64 {
        let Pipeline { cluster: Cluster { nodes, inboxes, buffers, .. }, payloads, next } = self;
        meter.measure(&mut || {
            for _ in 0..COMPACT_EVERY {
                nodes[0].propose(payloads.one());
                for ((node, inbox), buffer) in
                    nodes.iter_mut().zip(inboxes.iter_mut()).zip(buffers.iter_mut())
                {
                    inbox.drain(..).for_each(|message| node.step(message));
                    node.handle(buffer, |to, message| next[place(to)].push(message));
                }
                std::mem::swap(inboxes, next);
            }
        });
        COMPACT_EVERY
    }

    fn check(&mut self) {
        self.cluster.pump();
        self.cluster.check(self.payloads.proposed());
    }
}

/// W14: proposals of 64 commands of 16 bytes, to a cluster whose log is never compacted.
pub struct Grown<N: Replica> {
    cluster: Cluster<N>,
    payloads: Payloads,
}

const BATCH: usize = 64;
const BATCHES: u64 = 16;

impl<N: Replica + 'static> Grown<N> {
    /// Creates a cluster with `entries` log entries and `connected` nodes. The other nodes were disconnected
    /// at the election.
    pub fn boxed(setup: Setup, entries: usize, connected: usize) -> Box<dyn Workload> {
        let mut cluster = Cluster::<N>::start(&Setup { compacts: false, ..setup });
        cluster.connected = connected;
        cluster.elect();
        let mut grown = Grown { cluster, payloads: Payloads::new(16) };
        for _ in 0..entries.div_ceil(BATCH) {
            grown.propose();
        }
        Box::new(grown)
    }
}

impl<N: Replica> Grown<N> {
    fn propose(&mut self) {
        self.cluster.nodes[0].propose_batch(self.payloads.batch(BATCH));
        self.cluster.pump();
    }
}

impl<N: Replica> Workload for Grown<N> {
    fn round(&mut self, meter: &mut dyn Meter) -> u64 {
        meter.measure(&mut || (0..BATCHES).for_each(|_| self.propose()));
        BATCHES * BATCH as u64
    }

    fn check(&mut self) {
        self.cluster.check(self.payloads.proposed());
    }
}
