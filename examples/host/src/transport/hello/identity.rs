//! The identity with which a node introduces itself.

use raft_driver::Uid;
use raft_proto::NodeId;
use serde::{Deserialize, Serialize};

/// The identity that a node sends in the handshake.
///
/// Fields that some version omits have a default, so that even an unsupported peer learns why it is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The cluster's name.
    pub(crate) cluster: String,
    /// The cluster's identity, unless the node hasn't learned it yet.
    pub(crate) cluster_uid: Option<Uid>,
    /// Whether the node has entries, but doesn't know the identity of their cluster yet.
    #[serde(default)]
    pub(crate) founding: bool,
    /// The data directory that the node's cluster has recorded for the receiver.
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
    /// The latest version of commands that the node knows.
    #[serde(default)]
    pub(crate) commands: u32,
    /// The time in milliseconds after which the node closes a connection on which nothing arrives.
    #[serde(default)]
    pub(crate) silence_ms: u64,
    /// Whether the node knows the packets for forwarded requests. Every supported version does.
    #[serde(default)]
    pub(crate) relays: bool,
}
