//! The values that the tests of several modules need.

use raft_core::{Config, MemoryStorage, RawNode};
use raft_proto::NodeId;

pub(crate) fn id(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

/// Returns the core of node 1, in a new cluster of three voters.
pub(crate) fn core() -> RawNode<MemoryStorage> {
    RawNode::builder(Config::new(id(1), 1)).start(MemoryStorage::new_cluster([1, 2, 3].map(id))).unwrap()
}

/// Creates a directory, in memory if possible, because the tests sync thousands of times.
pub(crate) fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}
