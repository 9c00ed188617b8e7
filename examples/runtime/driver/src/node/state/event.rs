//! The events that the transport reports to the node.

use raft_disk::snapshot::SnapshotError;
use raft_disk::{GroupId, Uid};
use raft_proto::NodeId;

use crate::handshake::hello::Dispute;
use crate::handshake::{Finding, Identity};
use crate::node::error::lacks_space;
use crate::protocol::packet::Packet;
use crate::protocol::relay::Relay;

/// An event from another node, or about the connection to it.
#[derive(Debug)]
pub enum PeerEvent {
    /// A packet arrived from this node.
    Packet(NodeId, Packet),
    /// A message of this group to this peer was dropped.
    Dropped(GroupId, NodeId),
    /// A relay has certainly not left this node.
    Unsent(GroupId, NodeId, Relay),
    Dispute(Dispute),
    /// This peer has accepted or refused a handshake.
    Responded(NodeId, Finding),
    /// This process of a peer, or of this node, is reachable at the address that it announces.
    Reached(NodeId, Uid, String),
    /// The connection to this peer failed.
    Unreachable(NodeId),
    /// A node has connected.
    Connected(Box<Identity>),
    /// A node has no connection to this one any more.
    Disconnected(NodeId),
    /// The file of the group's snapshot is damaged, so it can't be sent.
    SnapshotDamaged(GroupId),
    /// A snapshot for this group doesn't fit on this node's disk.
    SnapshotTooLarge(GroupId),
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

impl PeerEvent {
    pub fn connected(peer: &Identity) -> PeerEvent {
        PeerEvent::Connected(Box::new(peer.clone()))
    }

    /// Returns the event for an accepted handshake that has reached `node` at the address `dialled`.
    ///
    /// An address is recorded for all members only if the node announces it and it works. Another one may
    /// work only from one place, and behind a NAT the announced one may not work at all.
    pub fn reached(node: &Identity, dialled: &str) -> Option<PeerEvent> {
        (node.addr == dialled).then(|| PeerEvent::Reached(node.id, node.process, node.addr.clone()))
    }

    /// Returns the event for a received snapshot that couldn't be stored, if the node must know.
    pub fn of_unstored_snapshot(group: GroupId, error: &SnapshotError) -> Option<PeerEvent> {
        lacks_space(error).then_some(PeerEvent::SnapshotTooLarge(group))
    }
}
