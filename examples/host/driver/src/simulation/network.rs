//! The links between simulated nodes.

use std::collections::BTreeSet;

use bytes::Bytes;
use fastrand::Rng;
use raft_proto::{Body, Entry, Message, NodeId};
use raft_sim::network::NetworkConditions;

use super::place::Place;
use crate::address_book::Uid;
use crate::driver::Sleep;
use crate::protocol::relay::Relay;

/// The data that one node sends to another.
#[derive(Clone)]
pub(super) enum Packet {
    Message(Message),
    Snapshot(Box<Transfer>),
    Relay(Relay),
    Sleep(Sleep),
}

impl Packet {
    fn is_large(&self) -> bool {
        match self {
            Packet::Message(Message { body: Body::AppendEntries(append), .. }) => !append.entries.is_empty(),
            _ => matches!(self, Packet::Snapshot(_) | Packet::Relay(Relay::Propose { .. })),
        }
    }
}

/// A snapshot with its contents.
#[derive(Clone)]
pub(super) struct Transfer {
    pub(super) message: Message,
    /// The address book if the bytes are the state of a machine on disk. Otherwise they are a whole file.
    pub(super) book: Option<Bytes>,
    pub(super) bytes: Bytes,
    /// The entries that have led to this state, for the checks.
    pub(super) entries: Vec<Entry>,
}

/// A packet in flight, with the identities of its sender.
pub(super) struct Envelope {
    pub(super) from: NodeId,
    pub(super) process: Uid,
    pub(super) directory: Uid,
    pub(super) to: Place,
    pub(super) packet: Packet,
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

    pub(super) fn withholds(&self, packet: &Packet) -> bool {
        match packet {
            Packet::Message(message) => (self.filter)(message),
            Packet::Snapshot(transfer) => (self.filter)(&transfer.message),
            Packet::Relay(_) | Packet::Sleep(_) => false,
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
    pub(super) fn delays(&self, (from, to): (NodeId, NodeId), packet: &Packet, rng: &mut Rng) -> Vec<u64> {
        let is_too_large = packet.is_large() && (self.narrow.contains(&from) || self.narrow.contains(&to));
        if is_too_large || !self.is_open(from, to) || rng.u32(0..1_000) < self.conditions.loss {
            return Vec::new();
        }
        let is_repeated =
            !matches!(packet, Packet::Relay(_)) && rng.u32(0..1_000) < self.conditions.repetition;
        (0..=u8::from(is_repeated)).map(|_| self.conditions.delay(rng).0).collect()
    }
}
