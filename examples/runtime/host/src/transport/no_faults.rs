//! Takes the place of `faults` in a build without this feature.

use raft_driver::GroupId;
use raft_driver::internal::{Packet, PeerEvent};
use raft_proto::{Message, NodeId};
use tokio::sync::mpsc;

/// Links without faults.
#[derive(Default)]
pub(super) struct Links;

impl Links {
    pub(super) fn is_cut(&self, _: NodeId, _: NodeId) -> bool {
        false
    }

    pub(super) fn admits(&self, _: NodeId, _: NodeId, _: &Packet) -> bool {
        true
    }

    pub(super) fn pass(
        &self,
        _: NodeId,
        _: &mpsc::Sender<PeerEvent>,
        _: GroupId,
        message: Message,
    ) -> Option<Message> {
        Some(message)
    }

    pub(super) fn pass_packet(&self, _: NodeId, _: NodeId, packet: Packet) -> Option<Packet> {
        Some(packet)
    }
}

/// Records nothing.
#[derive(Default)]
pub(super) struct Recorder;

impl Recorder {
    pub(super) fn sent(&self, _: GroupId, _: &Message, _: &Links) {}

    pub(super) fn received(&self, _: GroupId, _: &Message, _: NodeId) {}
}
