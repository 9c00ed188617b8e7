//! The links between simulated nodes.

use std::collections::BTreeSet;

use fastrand::Rng;
use raft_proto::{Body, Message, NodeId};
use raft_sim::network::NetworkConditions;

use crate::driver::Sleep;
use crate::relay::Relay;

/// The data that one node sends to another.
#[derive(Clone)]
pub(super) enum Packet {
    Message(Message),
    Relay(Relay),
    Sleep(Sleep),
}

impl Packet {
    pub(super) fn is_snapshot(&self) -> bool {
        matches!(self, Packet::Message(Message { body: Body::InstallSnapshot(_), .. }))
    }
}

/// Decides the fate of each packet.
pub(super) struct Network {
    pub(super) conditions: NetworkConditions,
    /// The partitioned links, each from a sender to a receiver.
    cut: BTreeSet<(NodeId, NodeId)>,
}

impl Network {
    /// Returns a network without faults.
    pub(super) fn reliable() -> Network {
        Network { conditions: NetworkConditions::reliable(), cut: BTreeSet::new() }
    }

    pub(super) fn is_open(&self, from: NodeId, to: NodeId) -> bool {
        !self.cut.contains(&(from, to))
    }

    /// Partitions a link in one direction.
    pub(super) fn cut(&mut self, from: NodeId, to: NodeId) {
        self.cut.insert((from, to));
    }

    /// Repairs all links from and to a node. Returns whether any was partitioned.
    pub(super) fn reconnect(&mut self, node: NodeId) -> bool {
        let before = self.cut.len();
        self.cut.retain(|(from, to)| *from != node && *to != node);
        self.cut.len() < before
    }

    /// Returns the delay of each copy of a packet that arrives. Relays are never duplicated.
    pub(super) fn delays(&self, (from, to): (NodeId, NodeId), packet: &Packet, rng: &mut Rng) -> Vec<u64> {
        if !self.is_open(from, to) || rng.u32(0..1_000) < self.conditions.loss {
            return Vec::new();
        }
        let is_repeated =
            !matches!(packet, Packet::Relay(_)) && rng.u32(0..1_000) < self.conditions.repetition;
        (0..=u8::from(is_repeated)).map(|_| self.conditions.delay(rng).0).collect()
    }
}
