//! A cluster of real processes, of raft-kv or of etcd.
//!
//! Choose addresses with [`Cluster::local`], or with [`Machines`](crate::machines::Machines) for faults of
//! networks and disks. Then choose the program, bootstrap the cluster, and start it. All functions that
//! return a `Result` fail if the system refuses an operation.

mod node;

use std::ops::{Index, IndexMut};
use std::path::Path;

use raft_kv_client::Exit;
use raft_kv_client::ports::Reserved;

pub use node::Node;

/// The nodes 1 to n, indexed by their ids. Dropping it kills them.
pub struct Cluster {
    /// The nodes, in the order of their ids.
    pub nodes: Vec<Node>,
    _ports: Vec<Reserved>,
}

impl Cluster {
    /// Creates a cluster of nodes whose addresses you have chosen.
    pub fn new(nodes: impl IntoIterator<Item = Node>) -> Cluster {
        Cluster { nodes: nodes.into_iter().collect(), _ports: Vec::new() }
    }

    /// Reserves loopback ports for nodes that keep their data below `dir`.
    pub fn local(count: u64, dir: &Path) -> Result<Cluster, Exit> {
        let reserve = || Reserved::any().map_err(|error| Exit::failed(format!("no free port: {error}")));
        let (mut nodes, mut ports) = (Vec::new(), Vec::new());
        for id in 1..=count {
            let own = [reserve()?, reserve()?, reserve()?];
            nodes.push(Node::new(id, own.each_ref().map(|port| port.addr), dir.join(format!("node-{id}"))));
            ports.extend(own);
        }
        Ok(Cluster { nodes, _ports: ports })
    }

    /// Makes all nodes run raft-kv with these flags. Without a `program`, they run the current binary.
    pub fn use_raft_kv(&mut self, program: Option<&Path>, flags: &[&str]) {
        let members: Vec<String> = self.nodes.iter().map(Node::member).collect();
        self.nodes.iter_mut().for_each(|node| node.use_raft_kv(program, &members, flags));
    }

    /// Makes all nodes run etcd, which bootstraps empty directories.
    pub fn use_etcd(&mut self, program: &Path) {
        let members: Vec<String> =
            self.nodes.iter().map(|node| format!("{}=http://{}", node.id, node.raft)).collect();
        self.nodes.iter_mut().for_each(|node| node.use_etcd(program, &members));
    }

    /// Bootstraps the data directories of raft-kv. Returns the error that it prints.
    pub fn bootstrap(&self) -> Result<(), Exit> {
        self.nodes.iter().try_for_each(Node::bootstrap)
    }

    /// Starts all nodes, without waiting for them.
    pub fn start(&mut self) -> Result<(), Exit> {
        self.nodes.iter_mut().try_for_each(Node::start)
    }

    /// Returns an error if a server has ended by itself.
    pub fn check_running(&mut self) -> Result<(), Exit> {
        self.nodes.iter_mut().try_for_each(Node::check_running)
    }
}

impl Index<u64> for Cluster {
    type Output = Node;

    fn index(&self, id: u64) -> &Node {
        &self.nodes[id as usize - 1]
    }
}

impl IndexMut<u64> for Cluster {
    fn index_mut(&mut self, id: u64) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }
}
