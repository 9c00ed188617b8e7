//! W13, W15 and W17: many new groups, an idle node, and a restart.

use std::hint::black_box;

use super::cluster::{Cluster, Payloads};
use super::{Meter, Node, Setup, Workload};

/// W13: many groups of three nodes start together and tick until each has a leader.
pub struct Begin<N: Node> {
    count: usize,
    groups: Vec<Cluster<N>>,
    /// One buffer for each of the three processes. Each process runs one node of every group.
    buffers: [N::Buffer; 3],
}

impl<N: Node> Begin<N> {
    /// Creates the workload with `count` groups.
    pub fn new(count: usize) -> Begin<N> {
        Begin { count, groups: Vec::new(), buffers: Default::default() }
    }
}

fn leads<N: Node>(group: &Cluster<N>) -> bool {
    group.nodes.iter().any(N::leads)
}

impl<N: Node> Workload for Begin<N> {
    fn round(&mut self, meter: &mut dyn Meter) -> u64 {
        self.groups.clear();
        self.groups.extend((0..self.count).map(|_| Cluster::start(&Setup::of(3))));
        let mut waiting: Vec<&mut Cluster<N>> = self.groups.iter_mut().collect();
        let buffers = &mut self.buffers;
        meter.measure(&mut || {
            while !waiting.is_empty() {
                for group in &mut waiting {
                    group.nodes.iter_mut().for_each(N::tick);
                    group.pump_in(buffers);
                }
                waiting.retain(|group| !leads(group));
            }
        });
        self.count as u64
    }

    fn check(&mut self) {
        assert!(self.groups.iter().all(leads), "every group has a leader");
    }
}

/// W15: `has_ready` on a leader that has nothing to do.
pub struct AtRest<N: Node>(Cluster<N>);

const QUESTIONS: u64 = 10_000;

impl<N: Node> AtRest<N> {
    /// Creates a leader with two followers.
    pub fn new() -> AtRest<N> {
        AtRest(Cluster::elected(&Setup::of(3)))
    }
}

impl<N: Node> Workload for AtRest<N> {
    fn round(&mut self, meter: &mut dyn Meter) -> u64 {
        let leader = &self.0.nodes[0];
        meter.measure(&mut || {
            for _ in 0..QUESTIONS {
                assert!(!black_box(leader).has_ready());
            }
        });
        QUESTIONS
    }

    fn check(&mut self) {
        assert!(self.0.nodes[0].leads());
    }
}

/// W17: a node restarts from a log whose entries are all applied, until it has nothing to do.
pub struct Restart<N: Node> {
    setup: Setup,
    node: Option<N>,
    buffer: N::Buffer,
}

const RESTARTS: u64 = 10;

impl<N: Node> Restart<N> {
    /// Creates the workload with this many entries of 16 bytes.
    pub fn new(entries: usize) -> Restart<N> {
        let setup = Setup { compacts: false, ..Setup::of(1) };
        let mut cluster = Cluster::<N>::elected(&setup);
        let mut payloads = Payloads::new(16);
        for _ in 0..entries.div_ceil(100) {
            cluster.nodes[0].propose_batch(payloads.batch(100));
            cluster.pump();
        }
        cluster.check(payloads.proposed());
        Restart { setup, node: cluster.nodes.pop(), buffer: N::Buffer::default() }
    }
}

impl<N: Node> Workload for Restart<N> {
    fn round(&mut self, meter: &mut dyn Meter) -> u64 {
        let Restart { setup, node, buffer } = self;
        for _ in 0..RESTARTS {
            let mut stopped = node.take().map(N::stop);
            meter.measure(&mut || {
                let mut started = N::restart(1, setup, stopped.take().unwrap());
                while started.handle(buffer, |_, _| ()) {}
                *node = Some(started);
            });
        }
        RESTARTS
    }

    fn check(&mut self) {
        let node = self.node.as_mut().unwrap();
        node.campaign();
        while node.handle(&mut self.buffer, |_, _| ()) {}
        assert!(node.leads(), "the only voter wins its election");
        assert_eq!(node.tally().count, 0, "no entry is applied twice");
    }
}
