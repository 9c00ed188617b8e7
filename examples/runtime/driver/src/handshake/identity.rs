//! The identity with which a node introduces itself.

use std::time::Duration;

use raft_disk::Uid;
use raft_disk::internal::Stamp;
use raft_proto::NodeId;
use serde::{Deserialize, Serialize};

/// The identity that a node sends in the handshake.
///
/// A new field needs a default as long as the last release omits it. A peer that omits any other field is
/// [outdated](super::Refusal::Outdated).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's identity, unless the node hasn't learned it yet.
    pub cluster_uid: Option<Uid>,
    /// Whether the node has entries, but doesn't know the identity of their cluster yet.
    pub founding: bool,
    /// The data directory that the node's cluster has recorded for the receiver.
    pub your_directory: Option<Uid>,
    /// The latest stamp that the node has got from the receiver.
    pub your_stamp: Option<Stamp>,
    /// Whether the node has had no leader since its start.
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
    pub commands: u32,
    /// The time in milliseconds after which the node closes a connection on which nothing arrives.
    pub silence_ms: u64,
    /// The node's [`PROTOCOL`](crate::driver::PROTOCOL).
    pub protocol: u32,
    /// Always true. The last release refuses a node that doesn't send it.
    pub reads_codes: bool,
    /// The time in milliseconds for which the node has been running.
    pub uptime_ms: u64,
    /// The voters with which the node was bootstrapped, as long as it has no entries.
    pub initial_voters: Vec<NodeId>,
}

impl Identity {
    #[must_use]
    pub fn running_for(self, uptime: Duration) -> Identity {
        Identity { uptime_ms: u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX), ..self }
    }
}
