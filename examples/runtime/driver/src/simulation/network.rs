//! The links between simulated nodes.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use raft_proto::{Body, Entry, Message, NodeId, Snapshot};
use raft_sim::network::NetworkConditions;

use super::settings::SECOND;
use crate::node::engine::polling::network::datagram::Content;
use crate::node::{Datagram, Lane};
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

/// Returns whether a node could have split this datagram.
pub(super) fn is_divisible(datagram: &Datagram) -> bool {
    match &datagram.content {
        Content::Packet(Packet::Message(_, Message { body: Body::AppendEntries(it), .. })) => {
            it.entries.len() > 1
        }
        Content::Packet(Packet::Relay(_, Relay::Propose { commands, .. })) => commands.len() > 1,
        content => matches!(content, Content::Chunk(_)),
    }
}

type Filter = Box<dyn Fn(&Message) -> bool>;

/// Decides the fate of each packet.
pub(super) struct Network {
    pub(super) conditions: NetworkConditions,
    /// The time for sending a byte, and whether each lane of a link has that bandwidth to itself.
    pub(super) byte_time: u64,
    pub(super) has_lanes: bool,
    /// The time until which each connection is busy.
    queues: BTreeMap<(NodeId, NodeId, Option<Lane>), u64>,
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
            byte_time: 0,
            has_lanes: false,
            queues: BTreeMap::new(),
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

    /// Returns the delay of each copy that arrives of a datagram with this length. A queue holds a second.
    pub(super) fn delays(&mut self, datagram: &Datagram, len: usize, now: u64, rng: &mut Rng) -> Vec<u64> {
        let &Datagram { from, to, ref content, .. } = datagram;
        let is_too_large = is_large(content) && (self.narrow.contains(&from) || self.narrow.contains(&to));
        if is_too_large || !self.is_open(from, to) || rng.u32(0..1_000) < self.conditions.loss {
            return Vec::new();
        }
        let busy_until = self.queues.entry((from, to, self.has_lanes.then(|| datagram.lane()))).or_default();
        if *busy_until > now + SECOND {
            return Vec::new();
        }
        *busy_until = now.max(*busy_until) + len as u64 * self.byte_time;
        let is_repeated = rng.u32(0..1_000) < self.conditions.repetition;
        (0..=u8::from(is_repeated)).map(|_| *busy_until - now + self.conditions.delay(rng).0).collect()
    }
}
