//! Queues messages for other nodes, and writes them to the connections.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft_driver::internal::{Packet, PeerEvent, Relay, SnapshotJob, Transfers};
use raft_driver::{GroupId, WriteSnapshot};
use raft_proto::{Body, Message, NodeId};
use slog::o;

use super::peer::Peer;
use super::state::Transport;
use super::{snapshots, streamed};

impl Transport {
    /// Queues each message of a group until the next [`flush`](Transport::flush), or drops it if the queue is
    /// full or the peer isn't connected. Never waits. Returns the peers for which a message was dropped.
    pub(crate) fn send(
        self: &Arc<Transport>,
        group: GroupId,
        messages: impl IntoIterator<Item = Message>,
    ) -> Vec<NodeId> {
        let recorded = messages.into_iter().inspect(|message| {
            self.recorder.sent(group, message, &self.links);
            self.round_trips.sent(group, message);
        });
        let passed =
            recorded.filter_map(|message| self.links.pass(self.own.id, &self.events, group, message));
        self.deliver(group, passed)
    }

    /// Queues messages regardless of the faults of the links. Returns the peers for which one was dropped.
    pub(super) fn deliver(
        self: &Arc<Transport>,
        group: GroupId,
        messages: impl IntoIterator<Item = Message>,
    ) -> Vec<NodeId> {
        let mut lost = Vec::new();
        for message in messages {
            let Some(peer) = &self.peer(message.to) else { continue };
            let (lane, entries) = match &message.body {
                // The leader would close a connection with the request of a third node, which asks again.
                Body::ReadIndex(_) if message.from != self.own.id => continue,
                Body::InstallSnapshot(_) => {
                    self.send_snapshot(peer, group, message, None);
                    continue;
                }
                Body::AppendEntries(append) => (&peer.appends, append.entries.len() as u64),
                _ => (&peer.control, 0),
            };
            // A pre-vote names a term that may never begin.
            if !matches!(message.body, Body::PreVote(_) | Body::PreVoteReply(_)) {
                let mut terms = peer.terms();
                let term = terms.entry(group).or_default();
                *term = message.term.max(*term);
            }
            if !lane.push(Packet::Message(group, message)) {
                peer.counters.dropped.fetch_add(1, Ordering::Relaxed);
                if !lost.contains(&peer.id) {
                    lost.push(peer.id);
                }
            } else if entries > 0 {
                peer.counters.appends.fetch_add(1, Ordering::Relaxed);
                peer.counters.entries.fetch_add(entries, Ordering::Relaxed);
            }
        }
        lost
    }

    /// Queues a relay until the next [`flush`](Transport::flush), in order with the entries for that node.
    /// Returns false if the relay will certainly not arrive.
    pub(crate) fn relay(&self, group: GroupId, to: NodeId, relay: &Relay) -> bool {
        let Some(peer) = self.peer(to) else { return false };
        // The two connections open at different times, and a caller would wait long for a lost reply.
        let avoids_appends = !peer.appends.is_connected() && !matches!(relay, Relay::Propose { .. });
        // A report must also arrive while entries don't.
        let is_report = matches!(relay, Relay::Report(_));
        let lane = if avoids_appends || is_report { &peer.control } else { &peer.appends };
        if !lane.is_connected() {
            return false;
        }
        let passed = self.links.pass_packet(self.own.id, to, Packet::Relay(group, relay.clone()));
        passed.is_none_or(|packet| lane.push(packet))
    }

    /// Sends an `InstallSnapshot` message whose state has no file.
    pub(crate) fn stream(self: &Arc<Transport>, group: GroupId, mut message: Message, job: SnapshotJob) {
        if let Body::InstallSnapshot(install) = &mut message.body {
            install.snapshot.data = streamed::announce(&job.book);
        }
        self.recorder.sent(group, &message, &self.links);
        match self.peer(message.to).filter(|peer| !self.links.is_cut(self.own.id, peer.id)) {
            Some(peer) => self.send_snapshot(&peer, group, message, Some(job.write)),
            // If the queue is full, the core asks again later.
            None => drop(self.events.try_send(PeerEvent::SnapshotSent { group, to: message.to, ok: false })),
        }
    }

    /// Returns the state of the snapshot transfers to a node.
    pub(crate) fn transfers(&self, group: GroupId, to: NodeId) -> Transfers {
        self.peer(to).map(|peer| peer.transfers(group)).unwrap_or_default()
    }

    /// Writes the queued packets to the connections. Never waits for a peer.
    pub(crate) fn flush(&self) {
        for peer in self.known() {
            peer.control.flush(&|packet| peer.is_outdated(packet));
            peer.appends.flush(&|packet| peer.is_outdated(packet));
        }
    }

    /// Queues a packet for all connected members, until the next [`flush`](Transport::flush).
    pub(crate) fn tell_all(&self, packet: &Packet) {
        for peer in self.known() {
            if self.links.admits(self.own.id, peer.id, packet) {
                // If the queue is full, the peer has more urgent things to read.
                peer.control.push(packet.clone());
            }
        }
    }

    fn send_snapshot(
        self: &Arc<Transport>,
        peer: &Arc<Peer>,
        group: GroupId,
        message: Message,
        state: Option<WriteSnapshot>,
    ) {
        // Send each group's snapshot only once at a time. The result tells the core what to do next.
        if peer.streaming().insert(group) {
            let log = self.log.new(o!("peer" => peer.id.get(), "group" => group.0));
            self.spawn(snapshots::send(self.clone(), peer.clone(), group, message, state, log));
        }
    }
}
