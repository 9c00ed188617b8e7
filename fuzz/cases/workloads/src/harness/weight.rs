//! W8: the memory of a node, without its storage.

use std::any::Any;

use super::cluster::{Cluster, Payloads};
use super::{Node, Setup};

/// The parts of a node to weigh. Its weight is the memory that is freed when it is dropped while its storage
/// is kept.
pub struct Parts {
    /// The core's node, on the heap.
    pub node: Box<dyn Any>,
    /// A handle that keeps the storage alive.
    pub storage: Box<dyn Any>,
}

/// A node that can be dropped without its storage.
pub trait Weighed: Node {
    /// Separates the core's node from its storage and from the caller's data.
    fn split(self) -> Parts;
    /// Prepares the node for idling, by releasing unneeded memory.
    fn rest(&mut self);
}

/// A state in which a node is weighed.
pub struct Weight {
    /// The name in the README.
    pub name: &'static str,
    /// Creates a node in this state.
    pub make: fn() -> Parts,
    /// Whether the storage is included.
    pub with_storage: bool,
}

impl Weight {
    /// Returns the weight in bytes. `freed_by` must return how many bytes a call frees.
    pub fn weigh(&self, freed_by: impl FnOnce(&mut dyn FnMut()) -> u64) -> u64 {
        let Parts { node, storage } = (self.make)();
        let (mut node, mut storage) = (Some(node), Some(storage));
        freed_by(&mut || {
            drop(node.take());
            if self.with_storage {
                drop(storage.take());
            }
        })
    }
}

/// Returns the node at position `at` after this many proposals.
fn after<N: Weighed>(proposals: usize, at: usize) -> Parts {
    let mut cluster = Cluster::<N>::elected(&Setup::of(3));
    for data in Payloads::new(256).batch(proposals) {
        cluster.nodes[0].propose(data);
        cluster.pump();
    }
    cluster.nodes.swap_remove(at).split()
}

/// Returns an idle follower of a group that has elected a leader.
fn at_rest<N: Weighed>() -> Parts {
    let mut cluster = Cluster::<N>::elected(&Setup::of(3));
    let mut node = cluster.nodes.swap_remove(1);
    node.rest();
    node.split()
}

/// Returns the states for W8, and for the memory of W13: a follower with its storage, to which nothing was
/// proposed.
pub fn all<N: Weighed>() -> Vec<Weight> {
    let weight = |name, make| Weight { name, make, with_storage: false };
    Vec::from([
        weight("W8fresh", || N::start(1, &Setup::of(3)).split()),
        weight("W8leader", || after::<N>(0, 0)),
        weight("W8follower", || after::<N>(0, 1)),
        weight("W8traffic", || after::<N>(300, 0)),
        Weight { with_storage: true, ..weight("W13memory", || after::<N>(0, 1)) },
        Weight { with_storage: true, ..weight("W13rest", || at_rest::<N>()) },
    ])
}
