//! W9: a follower with an empty log catches up.

use super::cluster::{Cluster, Payloads};
use super::{Meter, Node, Setup, Workload};

/// Two of three nodes hold the entries. Node 3 was disconnected at the election.
pub struct Backlog<N: Node> {
    entries: usize,
    max_bytes: u64,
    /// The state after the last round.
    last: Option<(Cluster<N>, Payloads)>,
}

impl<N: Node> Backlog<N> {
    /// Creates the workload with this many entries of 256 bytes, and this limit for a message.
    pub fn new(entries: usize, max_bytes: u64) -> Backlog<N> {
        Backlog { entries, max_bytes, last: None }
    }
}

impl<N: Node> Workload for Backlog<N> {
    fn round(&mut self, meter: &mut dyn Meter) -> u64 {
        let setup = Setup { max_bytes: self.max_bytes, compacts: false, ..Setup::of(3) };
        let mut cluster = Cluster::<N>::start(&setup);
        cluster.connected = 2;
        cluster.elect();
        let mut payloads = Payloads::new(256);
        for _ in 0..self.entries.div_ceil(100) {
            cluster.nodes[0].propose_batch(payloads.batch(100));
            cluster.pump();
        }
        cluster.connected = 3;
        meter.measure(&mut || {
            cluster.nodes[0].tick();
            cluster.pump();
        });
        let units = payloads.proposed().count;
        self.last = Some((cluster, payloads));
        units
    }

    fn check(&mut self) {
        let (cluster, payloads) = self.last.as_ref().unwrap();
        cluster.check(payloads.proposed());
    }
}
