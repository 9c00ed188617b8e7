//! A cluster of nodes with their inboxes.

use super::{Replica, Setup, Tally};

/// A cluster that runs in one thread.
pub struct Cluster<N: Replica> {
    /// The nodes in ascending order of their ids, which start at 1 and have no gaps.
    pub nodes: Vec<N>,
    /// The messages that have arrived at each node.
    pub inboxes: Vec<Vec<N::Message>>,
    /// One buffer for each node, because each node stands for a process.
    pub buffers: Vec<N::Buffer>,
    /// The number of connected nodes. Messages to the nodes after them are lost.
    pub connected: usize,
}

impl<N: Replica> Cluster<N> {
    /// Starts a cluster and elects node 1.
    pub fn elected(setup: &Setup) -> Cluster<N> {
        let mut cluster = Cluster::start(setup);
        cluster.elect();
        cluster
    }

    /// Starts a cluster without a leader.
    pub fn start(setup: &Setup) -> Cluster<N> {
        Cluster::of(setup.members().into_iter().map(|id| N::start(id, setup)).collect())
    }

    /// Connects these nodes.
    pub fn of(nodes: Vec<N>) -> Cluster<N> {
        let inboxes = nodes.iter().map(|_| Vec::new()).collect();
        let buffers = nodes.iter().map(|_| N::Buffer::default()).collect();
        Cluster { connected: nodes.len(), nodes, inboxes, buffers }
    }

    /// Makes node 1 campaign and win.
    pub fn elect(&mut self) {
        let mut buffers = std::mem::take(&mut self.buffers);
        self.elect_in(&mut buffers);
        self.buffers = buffers;
    }

    /// Like [`elect`](Cluster::elect), with the buffers of processes that run other nodes too.
    pub fn elect_in(&mut self, buffers: &mut [N::Buffer]) {
        self.nodes[0].campaign();
        self.pump_in(buffers);
        assert!(self.nodes[0].leads(), "node 1 has won");
    }

    /// Lets each node in turn step the messages that have arrived and handle one `Ready`, until no node has
    /// anything to do. Messages to later nodes arrive in the same turn.
    pub fn pump(&mut self) {
        let mut buffers = std::mem::take(&mut self.buffers);
        self.pump_in(&mut buffers);
        self.buffers = buffers;
    }

    /// Like [`pump`](Cluster::pump), with the buffers of processes that run other nodes too.
    pub fn pump_in(&mut self, buffers: &mut [N::Buffer]) {
        let Cluster { nodes, inboxes, connected, .. } = self;
        let mut busy = true;
        while busy {
            busy = false;
            for (at, (node, buffer)) in nodes[..*connected].iter_mut().zip(&mut *buffers).enumerate() {
                let inbox = &mut inboxes[at];
                if !inbox.is_empty() {
                    inbox.drain(..).for_each(|message| node.step(message));
                    busy = true;
                }
                busy |= node.handle(buffer, |to, message| inboxes[place(to)].push(message));
            }
        }
        inboxes[*connected..].iter_mut().for_each(Vec::clear);
    }

    /// Lets the node at this position handle one `Ready`. Its messages stay in the inboxes.
    pub fn turn(&mut self, at: usize) {
        let Cluster { nodes, inboxes, buffers, .. } = self;
        nodes[at].handle(&mut buffers[at], |to, message| inboxes[place(to)].push(message));
    }

    /// Panics unless every connected node has applied the expected commands.
    pub fn check(&self, expected: Tally) {
        for (at, node) in self.nodes[..self.connected].iter().enumerate() {
            let Tally { count, sum, .. } = node.tally();
            assert_eq!((count, sum), (expected.count, expected.sum), "what node {} has applied", at + 1);
        }
    }
}

/// Returns the position of the node with this id.
pub fn place(id: u64) -> usize {
    usize::try_from(id - 1).unwrap()
}

/// Generates the commands of clients: zeroes, with a number at the start.
pub struct Payloads {
    size: usize,
    proposed: Tally,
}

impl Payloads {
    /// Generates commands of `size` bytes.
    pub fn new(size: usize) -> Payloads {
        Payloads { size, proposed: Tally::default() }
    }

    /// Returns the tally of all commands generated so far.
    pub fn proposed(&self) -> Tally {
        self.proposed
    }

    /// Returns the next command. Always inlined, because otherwise the decision would depend on the other
    /// core in the program.
    #[inline(always)]
    pub fn one(&mut self) -> Vec<u8> {
        let mut data = vec![0; self.size];
        data[..8].copy_from_slice(&self.proposed.count.to_le_bytes());
        self.proposed.sum += self.proposed.count;
        self.proposed.count += 1;
        data
    }

    /// Returns the next `count` commands.
    pub fn batch(&mut self, count: usize) -> impl ExactSizeIterator<Item = Vec<u8>> {
        (0..count).map(|_| self.one())
    }
}
