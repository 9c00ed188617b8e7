//! The values that the tests of several modules need.

use raft_core::{Config, MemoryStorage, RawNode};
use raft_disk::Uid;
use raft_proto::NodeId;

use crate::handshake::Identity;

pub(crate) fn id(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

/// Returns the identity of a member of cluster 7, whose data directory has the number of the node.
pub(crate) fn identity(node: u64) -> Identity {
    Identity {
        cluster: "one".to_owned(),
        cluster_uid: Some(Uid(7)),
        founding: false,
        your_directory: None,
        your_stamp: None,
        is_starting: false,
        id: id(node),
        directory: Uid(node),
        process: Uid(0),
        addr: format!("127.0.0.1:{node}"),
        service_addr: format!("host:{node}"),
        commands: 2,
        silence_ms: 60_000,
        uptime_ms: 0,
        initial_voters: Vec::new(),
        reads_codes: true,
        protocol: crate::driver::PROTOCOL,
    }
}

/// Returns the core of node 1, in a new cluster of three voters.
pub(crate) fn core() -> RawNode<MemoryStorage> {
    RawNode::builder(Config::new(id(1), 1)).start(MemoryStorage::new_cluster([1, 2, 3].map(id))).unwrap()
}

/// Creates a directory, in memory if possible, because the tests sync thousands of times.
pub(crate) fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}
