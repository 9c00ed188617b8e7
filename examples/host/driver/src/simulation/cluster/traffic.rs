//! The connections and packets between the nodes of a cluster. This takes the place of a host's transport.

use std::fmt::Debug;

use raft_proto::{Body, Message, NodeId};

use super::{Cluster, SNAPSHOT_TIME, Timer};
use crate::machine::Machine;
use crate::simulation::network::Packet;
use crate::simulation::node::Process;
use crate::simulation::outcome::Check;
use crate::simulation::settings::{TICK, data_dir};
use crate::simulation::subject::Comparable;

impl<M: Machine<Output: Debug>, V: Comparable> Cluster<'_, M, V> {
    /// Tells a node which connections have begun or ended, sometimes late. Returns whether there were any.
    pub(super) fn notice_connections(&mut self, id: NodeId) -> bool {
        let mut has_noticed = false;
        for peer in self.settings.ids().filter(|peer| *peer != id) {
            let is_connected = self.network.is_open(peer, id) && self.process(peer).is_some();
            let (incarnation, is_late) = (self.node(peer).incarnation, self.rng.bool());
            let Some(Process { driver, peers, .. }) = self.process(id) else { continue };
            let (known, was_connected) = peers.get(&peer).copied().unwrap_or((incarnation, false));
            if is_late || is_connected == was_connected && (known == incarnation || !is_connected) {
                continue;
            }
            has_noticed = true;
            if was_connected {
                driver.on_disconnected(peer);
            }
            peers.insert(peer, (if is_connected { incarnation } else { known }, is_connected));
            if is_connected {
                if known != incarnation {
                    driver.on_restarted(peer);
                }
                driver.knows_commands(peer, M::KNOWN_COMMANDS);
                driver.on_connected(peer, data_dir(peer));
            }
        }
        has_noticed
    }

    pub(super) fn send_relays(&mut self, id: NodeId) {
        for (to, relay) in self.process(id).map(|process| process.driver.relays()).unwrap_or_default() {
            let Some(Process { driver, peers, .. }) = self.process(id) else { return };
            if peers.get(&to).is_some_and(|(_, is_connected)| *is_connected) {
                self.send(id, to, Packet::Relay(relay));
            } else {
                driver.unsent(to, &relay);
            }
        }
    }

    /// Sends the messages of a driver's work. A machine on disk writes its state for a snapshot first.
    pub(super) fn send_messages(&mut self, id: NodeId, messages: Vec<Message>) {
        for message in messages {
            let to = message.to;
            if !M::IS_ON_DISK || !matches!(message.body, Body::InstallSnapshot(_)) {
                self.send(id, to, Packet::Message(message));
                continue;
            }
            let offer = self.process(id).and_then(|process| process.driver.take_offer(to));
            let after = self.rng.u64(0..SNAPSHOT_TIME);
            self.set_timer(id, after, offer.map_or(Timer::Sent(to, false), |job| Timer::Offer(message, job)));
        }
    }

    /// Sends a packet. The sender of a snapshot learns later whether the transfer has succeeded.
    pub(super) fn send(&mut self, from: NodeId, to: NodeId, packet: Packet) {
        let delays = self.network.delays((from, to), &packet, &mut self.rng);
        if packet.is_snapshot() {
            let is_received = !delays.is_empty() && self.process(to).is_some();
            self.set_timer(from, delays.first().copied().unwrap_or(TICK), Timer::Sent(to, is_received));
        }
        for delay in delays {
            self.hardware.send(None, delay, (from, to, packet.clone()));
        }
    }

    pub(super) fn receive(&mut self, (from, to, packet): (NodeId, NodeId, Packet)) -> Check {
        self.with(to, |Process { driver, .. }| match packet {
            Packet::Message(message) => driver.step(message),
            Packet::Relay(relay) => driver.on_relay(from, relay),
            Packet::Sleep(sleep) => driver.sleep(from, sleep),
        })
    }
}
