//! Carries the datagrams between the nodes of a cluster.

use raft_proto::NodeId;

use super::{Cluster, Timer};
use crate::node::engine::polling::network::datagram::Content;
use crate::node::{Datagram, Input};
use crate::protocol::packet::Packet;
use crate::protocol::relay::Relay;
use crate::simulation::network::{Envelope, is_divisible, snapshot_in};
use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::replica::Replica;

impl Cluster<'_> {
    /// Ends the connections of a node, and loses the datagrams in them.
    pub(in crate::simulation) fn reset_connections(&mut self, id: NodeId) -> Check {
        let own =
            self.hardware.flights().filter(|it| it.cargo.datagram.from == id || it.cargo.datagram.to == id);
        for number in own.map(|flight| flight.number).collect::<Vec<_>>() {
            self.hardware.lose(number);
        }
        self.hardware.cancel_timers(|(_, timer)| matches!(timer, Timer::Closed(peer) if *peer == id));
        self.settings.peers(id).try_for_each(|peer| self.input(peer, Input::Disconnected(id)))
    }

    /// Returns whether an admin request is in progress on any node, or in flight.
    pub(in crate::simulation) fn is_administered(&self) -> bool {
        let is_call = |it: &Content| {
            matches!(it, Content::Packet(Packet::Relay(_, Relay::Call { .. } | Relay::MemberCall { .. })))
        };
        self.nodes.iter().filter_map(|node| node.running()).any(|it| it.node.engine.is_administering())
            || self.hardware.flights().any(|flight| is_call(&flight.cargo.datagram.content))
    }

    pub(super) fn send(&mut self, sent: &Datagram) -> Check {
        let bytes = sent.encode();
        let (from, len) = (sent.from, bytes.len());
        if len > self.settings.max_datagram() && is_divisible(sent) {
            return Err(format!("node {from} sends a datagram of {len} bytes, which exceeds its limit"));
        }
        let datagram = Datagram::decode(bytes).map_err(|error| format!("node {from} sends {error}"))?;
        if let Content::Packet(Packet::Sleep(..)) = datagram.content {
            self.report.add(Mark::FellAsleep);
        }
        let histories = &self.node(datagram.from).histories;
        let entries =
            snapshot_in(&datagram).map(|(group, it)| histories[group].up_to(it.metadata.index).to_vec());
        let delays = self.network.delays(&datagram, len, self.hardware.now(), &mut self.rng);
        let copies = std::iter::repeat_n((datagram.content, entries.unwrap_or_default()), delays.len());
        for ((content, entries), delay) in copies.zip(delays) {
            self.hardware.send(None, delay, Envelope { datagram: Datagram { content, ..datagram }, entries });
        }
        Ok(())
    }

    pub(in crate::simulation) fn receive(&mut self, Envelope { datagram, entries }: Envelope) -> Check {
        let Datagram { from, to, .. } = datagram;
        // An operator may add a node that doesn't exist.
        if to.get() > self.nodes.len() as u64 {
            return Ok(());
        }
        if let Some((group, snapshot)) = snapshot_in(&datagram) {
            self.node_mut(to).histories[group].on_received(snapshot, entries);
        }
        let prefix = match datagram.content {
            Content::Packet(Packet::Message(group, _) | Packet::Relay(group, _)) if self.may_diverge() => {
                Some(Place::new(to, group)).filter(|at| self.follows(*at, from))
            }
            _ => None,
        };
        self.input(to, Input::Datagram(datagram))?;
        match prefix.filter(|_| self.node(to).is_quarantined && self.report.count(Mark::OtherState) == 0) {
            Some(at) => {
                Err(format!("{at} raises a false alarm: its leader, node {from}, has all of its entries"))
            }
            None => Ok(()),
        }
    }

    /// Returns whether a node leads, and has the whole log of a replica that isn't writing.
    fn follows(&self, at: Place, leader: NodeId) -> bool {
        let entries = |id| &self.node(id).histories[at.group].entries;
        self.replica(at.on(leader)).is_some_and(Replica::leads)
            && self.node(at.id).running().is_some_and(|process| process.writing.is_none())
            && entries(at.id)
                .last()
                .is_none_or(|last| entries(leader).get(entries(at.id).len() - 1) == Some(last))
    }
}
