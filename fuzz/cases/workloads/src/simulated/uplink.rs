//! The link from one machine to the network, on which its peers take turns.

use std::collections::VecDeque;

use super::model::{Model, Streams};
use super::replica::Packet;

/// The bytes that a transport adds to each message.
const HEADER: u64 = 8;
/// The most bytes in one turn.
const TURN: u64 = 16 << 10;
/// The most streams that are open to a peer.
const OPEN_STREAMS: usize = 100;

pub(super) struct Uplink<M> {
    /// Two for each peer. `Packet::bytes` counts the unsent ones.
    queues: Vec<VecDeque<Packet<M>>>,
    /// The queue whose turn it is, and the bytes that it may still send.
    turn: (usize, u64),
}

impl<M> Uplink<M> {
    pub(super) fn new(peers: usize) -> Self {
        Uplink { queues: (0..2 * peers).map(|_| VecDeque::new()).collect(), turn: (0, 0) }
    }

    /// Queues a packet unless its queue is full. Returns whether it does.
    pub(super) fn push(&mut self, packet: Packet<M>, model: &Model) -> bool {
        let is_apart = model.streams == Streams::Two && packet.bytes <= 1 << 10;
        let queue = &mut self.queues[2 * packet.to + usize::from(is_apart)];
        let has_room = queue.len() < model.queue;
        queue.extend(has_room.then_some(Packet { bytes: packet.bytes + HEADER, ..packet }));
        has_room
    }

    /// Drops the packets for a peer.
    pub(super) fn clear(&mut self, peer: usize) {
        self.queues[2 * peer].clear();
        self.queues[2 * peer + 1].clear();
    }

    /// Sends a part of a packet. Returns the time that this takes, and the packet if it is complete.
    pub(super) fn send(&mut self, model: &Model) -> Option<(u64, Option<Packet<M>>)> {
        let Uplink { queues, turn: (at, left) } = self;
        if *left == 0 || queues[*at].is_empty() {
            let mut others = (*at + 1..queues.len()).chain(0..=*at);
            (*at, *left) = (others.find(|it| !queues[*it].is_empty())?, TURN);
        }
        let queue = &mut queues[*at];
        let mut packet = queue.pop_front()?;
        let part = (*left).min(packet.bytes);
        (*left, packet.bytes) = (*left - part, packet.bytes - part);
        if packet.bytes == 0 {
            return Some((part * model.byte, Some(packet)));
        }
        let others = if model.streams == Streams::PerMessage { OPEN_STREAMS - 1 } else { 0 };
        queue.insert(others.min(queue.len()), packet);
        Some((part * model.byte, None))
    }
}
