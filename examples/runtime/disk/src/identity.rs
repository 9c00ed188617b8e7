//! The identities of a data directory and of its owner.

use std::hash::{BuildHasher, Hasher, RandomState};

use raft_proto::NodeId;

use crate::address_book::Uid;

/// The owner of a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The node.
    pub node: NodeId,
    /// The cluster's name: any text that is identical for all nodes and at every start, and differs between
    /// clusters. At most 64 KiB.
    pub cluster: String,
}

/// Draws a random identity.
pub fn new_uid() -> Uid {
    #[cfg(feature = "simulation")]
    if let Some(number) = super::fs::system::simulated::random() {
        return Uid(number);
    }
    Uid(RandomState::new().build_hasher().finish())
}
