//! The events that the transport reports to the node.

use raft_driver::{GroupId, Uid};
use raft_proto::NodeId;

use super::packet::Packet;

/// An event from another node, or about the connection to it.
#[derive(Debug)]
pub(crate) enum PeerEvent {
    /// A packet arrived from this node.
    Packet(NodeId, Packet),
    /// A message of this group to this peer was dropped.
    Dropped(GroupId, NodeId),
    /// The connection to this peer failed.
    Unreachable(NodeId),
    /// A node has connected.
    Connected {
        id: NodeId,
        directory: Uid,
        process: Uid,
        /// The latest version of commands that it knows.
        commands: u32,
        /// Its version of the protocol.
        protocol: u32,
    },
    /// A node has no connection to this one any more.
    Disconnected(NodeId),
    /// The file of the group's snapshot is damaged, so it can't be sent.
    SnapshotDamaged(GroupId),
    /// A snapshot transfer ended.
    SnapshotSent {
        /// The group.
        group: GroupId,
        /// The receiver.
        to: NodeId,
        /// Whether it succeeded.
        ok: bool,
    },
}
