//! The connections and packets between the nodes of a cluster. This takes the place of a host's transport.

use std::fmt::Debug;

use raft_proto::{Body, NodeId};

use super::{Cluster, Timer};
use crate::driver::Relay;
use crate::handshake::Identity;
use crate::machine::Machine;
use crate::neighbours::Change;
use crate::simulation::connections::{Connection, Connections};
use crate::simulation::network::{Envelope, Packet};
use crate::simulation::node::{Process, State};
use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::replica::Replica;
use crate::simulation::settings::{ELECTION_TICKS, Remedy, TICK};
use crate::simulation::subject::Comparable;

/// The ticks between two looks at the connections.
const NOTICE_TICKS: u64 = 3;

impl<M: Machine<Output: Debug>, V: Comparable> Cluster<'_, M, V> {
    fn connections(&self, id: NodeId) -> Option<&Connections> {
        Some(&self.node(id).process()?.connections)
    }

    /// Passes a group's new members to the handshake, to the manifest and to the list of groups.
    pub(super) fn publish_members(&mut self, at: Place) -> Check {
        let Some(Process { replicas, connections, manifest, .. }) = self.process(at.id) else {
            return Ok(());
        };
        let (driver, Connections { own, known, .. }) = (&mut replicas[at.group].driver, connections);
        if let Some(founders) = driver.founders().filter(|_| at.group == 0) {
            known.add_founders(founders);
        }
        let Some((state, book)) = driver.changed_members() else { return Ok(()) };
        if at.group == 0 {
            known.set_members(own, state, book);
        }
        let (has_changed, has_begun) =
            (manifest.note(at.group_id(), at.id, state, book), book.cluster().is_some());
        if has_begun {
            replicas[0].driver.on_group_begun(at.group_id());
        }
        if has_changed { self.store_manifest(at.id) } else { Ok(()) }
    }

    /// Tells a node which connections have begun or ended, sometimes late.
    pub(super) fn notice_connections(&mut self, id: NodeId) -> Check {
        if self.process(id).is_none_or(|process| !process.ticks.is_multiple_of(NOTICE_TICKS)) {
            return Ok(());
        }
        for peer in self.settings.peers(id) {
            if self.connections(id).and_then(|it| it.get(peer)).is_some_and(|it| self.holds(it)) {
                // A node that waits for its repair sends no keepalives.
                let is_alive = self.node(peer).process().is_some();
                self.tell_groups(id, |it| is_alive.then(|| it.neighbours.alive(peer)).flatten())?;
            } else {
                self.disconnect(id, peer)?;
                self.connect(id, peer)?;
            }
        }
        self.tell_groups(id, |it| it.neighbours.tick(ELECTION_TICKS / NOTICE_TICKS))
    }

    /// Returns whether a connection still works, and neither side has learned that it must refuse the other.
    fn holds(&self, Connection { hello, welcome, .. }: &Connection) -> bool {
        self.network.is_open(hello.id, welcome.id)
            && self.node(hello.id).identity().is_some_and(|now| now.process == hello.process)
            && !self.refutes(welcome.id, hello)
            && !self.refutes(hello.id, welcome)
    }

    fn refutes(&self, id: NodeId, other: &Identity) -> bool {
        self.settings.has(Remedy::Handshake)
            && self.connections(id).is_some_and(|it| it.own.check(other, &it.known).is_err())
    }

    fn admits(&self, id: NodeId, other: &Identity) -> bool {
        match &self.node(id).state {
            State::Down => false,
            State::Waiting(waiting) => waiting.repair.admits(other.cluster_uid, other.your_directory),
            State::Running(process) => {
                let Connections { own, known, .. } = &process.connections;
                !self.settings.has(Remedy::Handshake) || own.admit(other, known).is_ok()
            }
        }
    }

    /// Opens a connection from a peer to a running node, if the link works and both admit each other.
    pub(in crate::simulation) fn connect(&mut self, id: NodeId, peer: NodeId) -> Check {
        let reached = self.connections(id).filter(|_| self.network.is_open(peer, id));
        let Some(welcome) = reached.map(|it| it.introduce(peer)) else { return Ok(()) };
        let hello = match &self.node(peer).state {
            State::Down => return Ok(()),
            State::Running(process) => process.connections.introduce(id),
            State::Waiting(it) => {
                Identity { directory: welcome.your_directory.unwrap_or(it.own.directory), ..it.own.clone() }
            }
        };
        if !self.admits(id, &hello) || !self.admits(peer, &welcome) {
            return Ok(());
        }
        if let State::Waiting(waiting) = &mut self.node_mut(peer).state {
            for (group, request) in waiting.repair.requests(id) {
                self.send(Place::new(peer, group), id, Packet::Message(request));
            }
            self.send(Place { id: peer, group: 0 }, id, Packet::Relay(Relay::ListGroups));
        }
        self.tell_groups(id, |it| it.open(hello))
    }

    pub(in crate::simulation) fn disconnect(&mut self, id: NodeId, peer: NodeId) -> Check {
        self.tell_groups(id, |it| it.close(peer))
    }

    /// Ends the connections of a node that is down, and loses the packets in them.
    pub(in crate::simulation) fn reset_connections(&mut self, id: NodeId) -> Check {
        let own = self.hardware.flights().filter(|it| it.cargo.from == id || it.cargo.to.id == id);
        for number in own.map(|flight| flight.number).collect::<Vec<_>>() {
            self.hardware.lose(number);
        }
        self.settings.peers(id).try_for_each(|peer| self.disconnect(peer, id))
    }

    fn tell_groups<I: IntoIterator<Item = Change>>(
        &mut self,
        id: NodeId,
        event: impl FnOnce(&mut Connections) -> I,
    ) -> Check {
        let Some(process) = self.process(id) else { return Ok(()) };
        let changes = event(&mut process.connections);
        // Only the remedies need reports.
        let reports = self.settings.setup.bad_machines && !self.node(id).program.is_earlier;
        for change in changes {
            self.with_all(id, |Replica { driver, .. }| match change {
                Change::Connected(peer, directory, versions) => {
                    driver.knows_protocol(peer, if reports { versions.protocol } else { 0 });
                    driver.knows_commands(peer, versions.commands);
                    driver.on_connected(peer, directory);
                }
                Change::Disconnected(peer) => driver.on_disconnected(peer),
                Change::Restarted(peer) => driver.on_restarted(peer),
            })?;
        }
        Ok(())
    }

    pub(super) fn send_relays(&mut self, at: Place) {
        for (to, relay) in self.replica_mut(at).map(|replica| replica.driver.relays()).unwrap_or_default() {
            // The two directions of a link have separate connections.
            let is_open = |id, peer| self.connections(id).is_some_and(|it| it.get(peer).is_some());
            if is_open(at.id, to) || is_open(to, at.id) {
                self.send(at, to, Packet::Relay(relay));
            } else if let Some(replica) = self.replica_mut(at) {
                replica.driver.unsent(to, &relay);
            }
        }
    }

    /// Sends a packet. The sender of a snapshot learns later whether the transfer has succeeded.
    pub(super) fn send(&mut self, at: Place, to: NodeId, packet: Packet) {
        let Some(&Identity { process, directory, .. }) = self.node(at.id).identity() else { return };
        let delays = self.network.delays((at.id, to), &packet, &mut self.rng);
        if matches!(packet, Packet::Snapshot(_)) {
            let is_received = !delays.is_empty() && self.process(to).is_some();
            self.set_timer(at, delays.first().copied().unwrap_or(TICK), Timer::Sent(to, is_received));
        }
        for (packet, delay) in std::iter::repeat_n(packet, delays.len()).zip(delays) {
            self.hardware.send(
                None,
                delay,
                Envelope { from: at.id, process, directory, to: at.on(to), packet },
            );
        }
    }

    /// Delivers a packet if the receiver has admitted its sender. It may be that of an earlier process.
    pub(in crate::simulation) fn receive(
        &mut self,
        Envelope { from, process, directory, to, packet }: Envelope,
    ) -> Check {
        let Some(connections) = self.connections(to.id) else {
            self.receive_while_waiting(from, to, packet);
            return Ok(());
        };
        if connections.get(from).is_none_or(|it| it.hello.process != process) {
            self.connect(to.id, from)?;
        }
        let hello = self.connections(to.id).and_then(|it| Some(&it.incoming.get(&from)?.hello));
        if !hello.is_some_and(|it| {
            (it.process == process || it.directory == directory) && !self.refutes(to.id, it)
        }) {
            return Ok(());
        }
        let is_prefix = self.may_diverge() && self.follows(to, from);
        match packet {
            Packet::Message(message) => self.with(to, |it| it.driver.step(message))?,
            Packet::Snapshot(transfer) => self.receive_snapshot(to, *transfer)?,
            Packet::Relay(relay) => self.with(to, |it| it.driver.on_relay(from, relay))?,
            Packet::Sleep(sleep) => self.with(to, |it| it.driver.sleep(from, sleep))?,
        }
        if is_prefix && self.node(to.id).is_quarantined && self.report.count(Mark::OtherState) == 0 {
            return Err(format!(
                "{to} raises a false alarm: its leader, node {from}, has all of its entries"
            ));
        }
        Ok(())
    }

    /// Returns whether a node leads, and has the whole log of a replica that isn't writing.
    fn follows(&self, at: Place, leader: NodeId) -> bool {
        let entries = |id| &self.node(id).histories[at.group].entries;
        self.replica(at.on(leader)).is_some_and(Replica::leads)
            && self.node(at.id).process().is_some_and(|process| process.log.current.is_empty())
            && entries(at.id)
                .last()
                .is_none_or(|last| entries(leader).get(entries(at.id).len() - 1) == Some(last))
    }

    /// Passes a control message to a node that waits for its repair.
    fn receive_while_waiting(&mut self, from: NodeId, at: Place, packet: Packet) {
        if !self.connections(from).is_some_and(|it| self.admits(at.id, &it.introduce(at.id))) {
            return;
        }
        let State::Waiting(waiting) = &mut self.node_mut(at.id).state else { return };
        let requests = match packet {
            Packet::Message(message) if !matches!(message.body, Body::AppendEntries(_)) => {
                Vec::from_iter(waiting.repair.step(at.group_id(), &message).map(|it| (at.group_id(), it)))
            }
            Packet::Relay(Relay::Groups(list)) => waiting.repair.on_groups(from, *list),
            _ => return,
        };
        for (group, request) in requests {
            self.send(Place::new(at.id, group), from, Packet::Message(request));
        }
    }
}
