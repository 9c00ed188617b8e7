//! The identity with which a node introduces itself.

use std::time::Duration;

use raft_disk::Uid;
use raft_disk::internal::Stamp;
use raft_proto::NodeId;
use serde::{Deserialize, Serialize};

/// The identity that a node sends in the handshake.
///
/// Fields that some version omits have a default, so that even an unsupported peer learns why it is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's identity, unless the node hasn't learned it yet.
    pub cluster_uid: Option<Uid>,
    /// Whether the node has entries, but doesn't know the identity of their cluster yet.
    #[serde(default)]
    pub founding: bool,
    /// The data directory that the node's cluster has recorded for the receiver.
    #[serde(default)]
    pub your_directory: Option<Uid>,
    /// The latest stamp that the node has got from the receiver.
    #[serde(default)]
    pub your_stamp: Option<Stamp>,
    /// Whether the node has had no leader since its start.
    #[serde(default)]
    pub is_starting: bool,
    /// The node's id.
    pub id: NodeId,
    /// The node's data directory.
    pub directory: Uid,
    /// The node's process.
    pub process: Uid,
    /// The address at which other nodes reach it.
    pub addr: String,
    /// The address at which clients reach it.
    pub service_addr: String,
    /// The latest version of commands that the node knows.
    #[serde(default)]
    pub commands: u32,
    /// The time in milliseconds after which the node closes a connection on which nothing arrives.
    #[serde(default)]
    pub silence_ms: u64,
    /// Whether the node knows the packets for forwarded requests. Peers refuse a node that doesn't say so.
    #[serde(default)]
    pub relays: bool,
    /// The node's [`PROTOCOL`](crate::driver::PROTOCOL).
    #[serde(default)]
    pub protocol: u32,
    /// Whether the node can read a refusal that has a [code](super::Code). Any other node is outdated.
    #[serde(default)]
    pub reads_codes: bool,
    /// The time in milliseconds for which the node has been running.
    #[serde(default)]
    pub uptime_ms: u64,
    /// The voters with which the node was bootstrapped, as long as it has no entries.
    #[serde(default)]
    pub initial_voters: Vec<NodeId>,
}

impl Identity {
    #[must_use]
    pub fn running_for(self, uptime: Duration) -> Identity {
        Identity { uptime_ms: u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX), ..self }
    }
}
