//! Carries a node's packets, handshakes and snapshots in datagrams, so that a user's transport only moves
//! bytes. raft-host carries the same over its connections instead.

pub(crate) mod datagram;
mod probes;
mod sessions;
mod transfers;

use raft_disk::{AddressBook, GroupId};
use raft_proto::{Body, ConfState, Message, NodeId};

use self::datagram::{Content, Datagram, Greeting};
use self::probes::Probes;
use self::sessions::Sessions;
use self::transfers::{Incoming, Outgoing, Output};
use crate::applier::SnapshotJob;
use crate::handshake::hello::{Dispute, Hello, Purpose};
use crate::handshake::{Code, Finding, Identity, Outage, Refusal, Refusals, Rejection};
use crate::node::admin::runtime::{Found, Link, Probe, Runtime, Transfers};
use crate::node::engine::Engine;
use crate::node::settings::NodeSettings;
use crate::node::state::effect::Effect;
use crate::node::state::event::PeerEvent;
use crate::protocol::packet::Packet;
use crate::protocol::relay::Relay;

pub(crate) struct Network {
    pub(crate) sessions: Sessions,
    pub(super) outgoing: Outgoing,
    pub(super) incoming: Incoming,
    probes: Probes,
    /// The last tick that these have seen.
    tick: Option<u64>,
    refusals: Refusals,
}

impl Network {
    pub(crate) fn new(settings: &NodeSettings, own: &Identity) -> Network {
        let (timeout, log) = (u64::from(settings.election_ticks), &settings.log);
        Network {
            sessions: Sessions::new(own, settings.peers(), timeout, log.clone()),
            outgoing: Outgoing::new(own.process.0, settings),
            incoming: Incoming::new(settings),
            probes: Probes::default(),
            tick: None,
            refusals: Refusals::default(),
        }
    }

    pub(super) fn set_members(&mut self, state: &ConfState, book: &AddressBook) {
        self.sessions.set_members(state, book);
    }

    fn next_output(&mut self) -> Option<Output> {
        self.outgoing.outputs.pop_front().or_else(|| self.incoming.outputs.pop_front())
    }

    pub(super) fn broadcast(&mut self, packet: Packet) {
        self.sessions.broadcast(&Content::Packet(packet));
    }
}

impl Runtime for Network {
    fn links(&self) -> Vec<Link> {
        self.sessions.links()
    }

    fn transfers(&self, group: GroupId, to: NodeId) -> Transfers {
        self.outgoing.progress(group, to)
    }

    fn probe(&mut self, probe: Probe) {
        self.probes.add(probe);
    }
}

impl Engine {
    /// Greets absent members and repeats chunks, once in each tick.
    pub(super) fn tick_network(&mut self) {
        let now = self.neighbours.now();
        if self.network.tick.replace(now) == Some(now) {
            return;
        }
        let is_starting = self.now - self.started < Outage::START_GRACE;
        for id in self.network.sessions.tick(now, |id| self.neighbours.is_present(id), is_starting) {
            self.greet(id);
        }
        for (id, addr) in self.network.probes.tick(self.now) {
            self.network.sessions.greet_at(id, addr, self.introduce(id));
        }
        if let Some(storage) = self.state.storage() {
            let is_connected = |id| self.neighbours.is_present(id);
            self.network.outgoing.tick(self.now, is_connected, &storage.directory.snapshots);
            self.network.incoming.tick(self.now);
        }
    }

    pub(crate) fn greet(&mut self, id: NodeId) {
        let own = self.waiting().map_or_else(|| self.introduce(id), |waiting| waiting.announcement());
        self.network.sessions.greet(id, own);
    }

    fn introduce(&self, to: NodeId) -> Identity {
        self.known.introduce(&self.own, to).running_for(self.now - self.started)
    }

    /// Returns the process that is connected with this id.
    pub(crate) fn connected(&self, id: NodeId) -> Option<&Identity> {
        self.network.sessions.get(id).filter(|_| self.neighbours.is_present(id))
    }

    pub(super) fn on_datagram(&mut self, Datagram { from, to, sender, receiver, content }: Datagram) {
        let is_for_me = receiver == self.own.process;
        let is_admitted = is_for_me && self.network.sessions.get(from).is_some_and(|it| it.process == sender);
        // On a single connection, the keepalives may wait behind seconds of data.
        if is_admitted && !matches!(content, Content::Greeting(_) | Content::Refusal(_)) {
            self.groups.tell(self.neighbours.alive(from));
        }
        let store = self.state.storage().map(|storage| &storage.directory.snapshots);
        match (content, store) {
            (Content::Greeting(greeting), _) if is_for_me || greeting.answers.is_none() => {
                self.on_greeting(*greeting, to)
            }
            (Content::Refusal(rejection), _) if is_for_me => self.on_refusal(from, rejection),
            _ if !is_admitted => {}
            (Content::Packet(packet), Some(_)) | (Content::Packet(packet @ Packet::Alive), None) => {
                self.on_peer(PeerEvent::Packet(from, packet));
            }
            (Content::Packet(packet), None) => {
                let requests = self.waiting_mut().map(|waiting| waiting.on_packet(from, packet));
                self.send_packets(from, requests.unwrap_or_default());
            }
            (Content::Chunk(chunk), Some(store)) => {
                // After an installation, the leader may not need to send another snapshot.
                let is_ready = self.groups.all.get(&chunk.group).is_some_and(|it| it.installing.is_none());
                if is_ready && chunk.offset == 0 {
                    self.network.incoming.begin(&chunk);
                }
                self.network.incoming.on_chunk(*chunk, self.now, store);
            }
            (Content::Receipt(transfer, stored), Some(store)) => {
                self.network.outgoing.on_receipt(from, transfer, stored, self.now, store);
            }
            _ => {}
        }
    }

    fn on_greeting(&mut self, greeting: Greeting, to: NodeId) {
        let dialled = greeting.asks.as_ref().map(|it| it.addr.clone());
        let hello = Hello { purpose: Purpose::Control, from: greeting.identity.clone(), to, dialled };
        let peer = &hello.from;
        if greeting.answers.is_some() {
            self.on_peer(PeerEvent::Responded(peer.id, Finding::of_accepting(peer)));
        }
        let admitted = self.admit(&hello);
        self.network.probes.end(|probe| match &admitted {
            _ if probe.id != peer.id || greeting.answers.as_ref()?.addr != probe.addr => None,
            Err(refusal) if !probe.is_member => refusal.as_ref().map(|it| Found::Refusal(it.to_string())),
            _ => Some(Found::Process(peer.process)),
        });
        let own = match admitted {
            Ok(own) => own,
            Err(None) => return,
            Err(Some(refusal)) => {
                self.network.refusals.on_refusing(
                    &peer.addr,
                    &refusal.to_string(),
                    self.now,
                    &self.settings.log,
                );
                return self.network.sessions.refuse(peer, &refusal);
            }
        };
        if let Some(event) = hello.dialled.as_ref().and_then(|addr| PeerEvent::reached(&self.own, addr)) {
            self.on_peer(event);
        }
        let reached = greeting.answers.as_ref().and_then(|it| PeerEvent::reached(peer, &it.addr));
        let is_new = self.network.sessions.get(peer.id).is_none_or(|known| known.process != peer.process);
        if self.network.sessions.on_greeting(greeting, own) {
            if is_new {
                self.on_peer(PeerEvent::connected(peer));
            }
            if let Some(event) = reached {
                self.on_peer(event);
            }
            let first = self.waiting_mut().map_or_else(|| vec![Packet::Alive], |it| it.on_connected(peer));
            self.send_packets(peer.id, first);
        }
    }

    /// Returns the identity to tell a node that greets this one, or else the reason to tell it, if any.
    fn admit(&mut self, hello: &Hello) -> Result<Identity, Option<Refusal>> {
        let peer = &hello.from;
        if !self.network.sessions.has_room(peer.id) {
            return Err(Some(Refusal::TooManyGuests));
        }
        if let Some(waiting) = self.waiting() {
            return waiting.accept(hello).map_err(Some);
        }
        let runs_twice = self.connected(peer.id).is_some_and(|known| known.process != peer.process);
        let is_young = u128::from(peer.uptime_ms) < 3 * self.settings.election_timeout().as_millis();
        match hello.admit(&self.own, &self.known, runs_twice) {
            // After a restart, the earlier process counts as connected until its keepalives are missed.
            Err(Refusal::RunsTwice(_)) if is_young => {
                self.on_peer(PeerEvent::Dispute(Dispute::Duplicate(Box::new(peer.clone()))));
                Err(None)
            }
            Err(refusal) if self.settings.tuning.checks_peers => {
                if let Some(dispute) = hello.dispute(&refusal, self.own.id) {
                    self.on_peer(PeerEvent::Dispute(dispute));
                }
                Err(Some(refusal))
            }
            Ok(()) | Err(_) => Ok(self.introduce(peer.id)),
        }
    }

    fn on_refusal(&mut self, from: NodeId, rejection: Rejection) {
        if let Some(finding) = Finding::of_refusing(from, &rejection) {
            self.on_peer(PeerEvent::Responded(from, finding));
        }
        let refusal = Refusal::ByPeer(rejection);
        self.network.probes.end(|probe| {
            let is_meant = probe.id == from || refusal.peer_says(Code::WrongNode, probe.id);
            is_meant.then(|| Found::of_refusal(&refusal, probe.id, &self.own))
        });
        if !self.neighbours.is_present(from) {
            self.network.sessions.on_refused(from, &refusal.to_string());
        }
        if let Some(dispute) = Dispute::of_refused(&refusal, self.own.id) {
            self.on_peer(PeerEvent::Dispute(dispute));
        }
    }

    /// Ends the sessions of the processes that aren't who they said, or belong to another cluster.
    pub(super) fn end_refuted_sessions(&mut self) {
        let is_refuted =
            |peer: &Identity| self.settings.tuning.checks_peers && self.own.check(peer, &self.known).is_err();
        for id in self.network.sessions.end(is_refuted) {
            self.on_peer(PeerEvent::Disconnected(id));
        }
    }

    fn send_packets(&mut self, to: NodeId, packets: Vec<Packet>) {
        for packet in packets {
            self.network.sessions.send(to, Content::Packet(packet));
        }
    }

    pub(super) fn send_message(&mut self, group: GroupId, message: Message, offer: Option<SnapshotJob>) {
        let to = message.to;
        match (&message.body, self.state.storage()) {
            (Body::InstallSnapshot(_), Some(storage)) => {
                self.network.outgoing.send(group, message, offer, &storage.directory.snapshots);
            }
            // The leader would refuse the request of a third node, which asks again.
            (Body::ReadIndex(_), _) if message.from != self.own.id => {}
            _ => {
                if !self.network.sessions.send(to, Content::Packet(Packet::Message(group, message))) {
                    self.on_peer(PeerEvent::Dropped(group, to));
                }
            }
        }
    }

    pub(super) fn send_relay(&mut self, group: GroupId, to: NodeId, relay: Relay) {
        // A request to an unresponsive leader would have an unknown outcome. One that stays here is retried.
        let peer = if let Relay::Propose { .. } | Relay::Call { .. } = relay {
            self.connected(to)
        } else {
            self.network.sessions.get(to)
        };
        if peer.is_some() {
            self.network.sessions.send(to, Content::Packet(Packet::Relay(group, relay)));
        } else {
            self.on_peer(PeerEvent::Unsent(group, to, relay));
        }
    }

    /// Passes on the results of the transfers.
    pub(super) fn drain_transfers(&mut self) {
        while let Some(output) = self.network.next_output() {
            match output {
                Output::Send(to, content) => _ = self.network.sessions.send(to, content),
                Output::Run(job) => self.effects.push_back(Effect::Run(job)),
                // The core would take the snapshot of a refuted node for one of its own cluster.
                Output::Event(PeerEvent::Packet(from, _)) if self.network.sessions.get(from).is_none() => {}
                Output::Event(event) => self.on_peer(event),
            }
        }
    }
}
