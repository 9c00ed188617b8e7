//! The identity with which a node introduces itself.

use raft_proto::NodeId;
use serde::{Deserialize, Serialize};

use crate::address_book::{FIRST_VERSION, Uid};

/// The identity that a node sends in the handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The cluster's name.
    pub(crate) cluster: String,
    /// The cluster's identity, unless the node hasn't learned it yet.
    pub(crate) cluster_uid: Option<Uid>,
    /// Whether the node has entries, but doesn't know the identity of their cluster yet. False if a peer
    /// omits it.
    #[serde(default)]
    pub(crate) founding: bool,
    /// The data directory that the node's cluster has recorded for the receiver. A peer may omit it.
    #[serde(default)]
    pub(crate) your_directory: Option<Uid>,
    /// The node's id.
    pub(crate) id: NodeId,
    /// The node's data directory.
    pub(crate) directory: Uid,
    /// The node's process.
    pub(crate) process: Uid,
    /// The address at which other nodes reach it.
    pub(crate) addr: String,
    /// The address at which clients reach it.
    pub(crate) service_addr: String,
    /// The latest version of commands that the node knows. The first version if a peer omits it.
    #[serde(default = "first_version")]
    pub(crate) commands: u32,
    /// The time in milliseconds after which the node closes a connection on which nothing arrives. A peer
    /// that omits it uses no keepalives.
    #[serde(default)]
    pub(crate) silence_ms: Option<u64>,
    /// Whether the node knows the packets for forwarded requests. False if a peer omits it.
    #[serde(default)]
    pub(crate) relays: bool,
}

fn first_version() -> u32 {
    FIRST_VERSION
}
