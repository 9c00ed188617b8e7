//! The link from one machine to the network, on which its peers take turns.

use std::collections::VecDeque;

use super::model::BYTE;
use super::replica::Packet;

/// The bytes that a transport adds to each message.
const HEADER: u64 = 8;
/// The most bytes in one turn.
const TURN: u64 = 16 << 10;

pub(super) struct Uplink<M> {
    /// For each peer. `Packet::bytes` counts the unsent ones.
    queues: Vec<VecDeque<Packet<M>>>,
    /// The peer whose turn it is, and the bytes that it may still send.
    turn: (usize, u64),
}

impl<M> Uplink<M> {
    pub(super) fn new(peers: usize) -> Self {
        Uplink { queues: (0..peers).map(|_| VecDeque::new()).collect(), turn: (0, 0) }
    }

    /// Queues a packet unless `limit` others wait for its receiver. Returns whether it does.
    pub(super) fn push(&mut self, packet: Packet<M>, limit: usize) -> bool {
        let queue = &mut self.queues[packet.to];
        let has_room = queue.len() < limit;
        queue.extend(has_room.then_some(Packet { bytes: packet.bytes + HEADER, ..packet }));
        has_room
    }

    /// Sends a part of a packet. Returns the time that this takes, and the packet if it is complete.
    pub(super) fn send(&mut self) -> Option<(u64, Option<Packet<M>>)> {
        let Uplink { queues, turn: (peer, left) } = self;
        if *left == 0 || queues[*peer].is_empty() {
            let mut others = (*peer + 1..queues.len()).chain(0..=*peer);
            (*peer, *left) = (others.find(|it| !queues[*it].is_empty())?, TURN);
        }
        let unsent = &mut queues[*peer].front_mut()?.bytes;
        let part = (*left).min(*unsent);
        (*left, *unsent) = (*left - part, *unsent - part);
        Some((part * BYTE, if *unsent == 0 { queues[*peer].pop_front() } else { None }))
    }
}
