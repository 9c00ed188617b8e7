//! The links between simulated nodes.

use std::collections::BTreeSet;

use fastrand::Rng;
use raft_proto::{Body, Entry, Message, NodeId, Snapshot};
use raft_sim::network::NetworkConditions;

use crate::node::Datagram;
use crate::node::network::datagram::Content;
use crate::protocol::packet::Packet;
use crate::protocol::relay::Relay;

/// A datagram in flight.
pub(super) struct Envelope {
    pub(super) datagram: Datagram,
    /// For the checks: the entries that have led to its snapshot.
    pub(super) entries: Vec<Entry>,
}

/// Returns the group and the snapshot whose transfer this datagram begins.
pub(super) fn snapshot_in(datagram: &Datagram) -> Option<(usize, &Snapshot)> {
    let Content::Chunk(chunk) = &datagram.content else { return None };
    let Body::InstallSnapshot(install) = &chunk.message.body else { return None };
    (chunk.offset == 0).then_some((chunk.group.0 as usize, &install.snapshot))
}

fn is_large(content: &Content) -> bool {
    match content {
        Content::Packet(Packet::Message(_, Message { body: Body::AppendEntries(it), .. })) => {
            !it.entries.is_empty()
        }
        _ => matches!(content, Content::Chunk(_) | Content::Packet(Packet::Relay(_, Relay::Propose { .. }))),
    }
}

type Filter = Box<dyn Fn(&Message) -> bool>;

/// Decides the fate of each packet.
pub(super) struct Network {
    pub(super) conditions: NetworkConditions,
    /// The partitioned links, each from a sender to a receiver.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// The nodes whose links lose all packets with commands or snapshots, as with a wrong MTU.
    pub(super) narrow: BTreeSet<NodeId>,
    /// Chooses the messages that a scripted test withholds when they arrive.
    pub(super) filter: Filter,
    pub(super) withheld: Vec<Envelope>,
}

impl Network {
    /// Returns a network without faults.
    pub(super) fn reliable() -> Network {
        Network {
            conditions: NetworkConditions::reliable(),
            cut: BTreeSet::new(),
            narrow: BTreeSet::new(),
            filter: Box::new(|_| false),
            withheld: Vec::new(),
        }
    }

    pub(super) fn withholds(&self, datagram: &Datagram) -> bool {
        match &datagram.content {
            Content::Packet(Packet::Message(_, message)) => (self.filter)(message),
            Content::Chunk(chunk) => (self.filter)(&chunk.message),
            _ => false,
        }
    }

    pub(super) fn is_open(&self, from: NodeId, to: NodeId) -> bool {
        !self.cut.contains(&(from, to))
    }

    /// Partitions a link in one direction.
    pub(super) fn cut(&mut self, from: NodeId, to: NodeId) {
        self.cut.insert((from, to));
    }

    /// Repairs all links from and to a node. Returns whether any had a fault.
    pub(super) fn reconnect(&mut self, node: NodeId) -> bool {
        let before = self.cut.len();
        self.cut.retain(|(from, to)| *from != node && *to != node);
        self.narrow.remove(&node) || self.cut.len() < before
    }

    /// Returns the delay of each copy of a packet that arrives. Relays are never duplicated.
    pub(super) fn delays(
        &self,
        &Datagram { from, to, ref content, .. }: &Datagram,
        rng: &mut Rng,
    ) -> Vec<u64> {
        let is_too_large = is_large(content) && (self.narrow.contains(&from) || self.narrow.contains(&to));
        if is_too_large || !self.is_open(from, to) || rng.u32(0..1_000) < self.conditions.loss {
            return Vec::new();
        }
        let is_repeated = !matches!(content, Content::Packet(Packet::Relay(..)))
            && rng.u32(0..1_000) < self.conditions.repetition;
        (0..=u8::from(is_repeated)).map(|_| self.conditions.delay(rng).0).collect()
    }
}
