//! The processes with which a node exchanges datagrams, and their addresses.
//!
//! A session takes the place of a connection. It begins when a process has replied to a recent greeting, so a
//! late datagram of a dead process can't begin one. It ends when another process replaces that one, or when
//! the node learns that it must refuse the peer. A node greets each member that sends no keepalives.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use raft_disk::internal::members;
use raft_disk::{AddressBook, Uid};
use raft_proto::{ConfState, NodeId};
use slog::Logger;

use super::datagram::{Challenge, Content, Datagram, Greeting};
use crate::addresses::Addresses;
use crate::handshake::{Identity, MAX_GUESTS, Outage, Refusal};
use crate::node::admin::runtime::Link;

/// The ticks between two greetings to the same peer.
const GREETING_TICKS: u64 = 3;
/// The election timeouts within which a greeting needs its reply, and after which silent guests expire.
const SESSION_TIMEOUTS: u64 = 10;

#[derive(Default)]
struct Peer {
    addresses: Addresses,
    greetings: usize,
    next_greeting: u64,
    /// The admitted process, and the address at which it has replied.
    session: Option<(Identity, Arc<str>)>,
    /// The last tick at which it was connected, or has greeted this node.
    seen: u64,
    outage: Outage,
    /// The reason why it has last refused this node, unless it has connected since.
    refusal: Option<String>,
}

/// All times are in ticks.
pub(crate) struct Sessions {
    id: NodeId,
    process: Uid,
    configured: BTreeMap<NodeId, String>,
    members: BTreeSet<NodeId>,
    peers: BTreeMap<NodeId, Peer>,
    now: u64,
    timeout: u64,
    outbox: VecDeque<(Arc<str>, Datagram)>,
    log: Logger,
}

impl Sessions {
    pub(super) fn new(
        own: &Identity,
        configured: BTreeMap<NodeId, String>,
        timeout: u64,
        log: Logger,
    ) -> Sessions {
        let (id, process, (members, peers, outbox)) = (own.id, own.process, Default::default());
        let mut sessions = Sessions { id, process, configured, members, peers, now: 0, timeout, outbox, log };
        sessions.set_members(&ConfState::default(), &AddressBook::default());
        sessions
    }

    /// Updates the members. A node that is joining has none yet, so it greets the nodes in its settings.
    pub(super) fn set_members(&mut self, state: &ConfState, book: &AddressBook) {
        self.members = members(state).collect();
        if self.members.is_empty() {
            self.members = self.configured.keys().copied().collect();
        }
        self.members.remove(&self.id);
        for id in self.members.clone() {
            self.peer(id).addresses.set_booked(book.addr(id));
        }
    }

    /// Returns the state of a peer, which is new if the peer was unknown.
    fn peer(&mut self, id: NodeId) -> &mut Peer {
        self.peers.entry(id).or_insert_with(|| {
            let addresses = Addresses::new(self.configured.get(&id).cloned());
            Peer { addresses, seen: self.now, ..Peer::default() }
        })
    }

    /// Returns the admitted process of a peer.
    pub(super) fn get(&self, id: NodeId) -> Option<&Identity> {
        self.peers.get(&id)?.session.as_ref().map(|(identity, _)| identity)
    }

    /// Notes a tick, and logs the peers that are lost or back. Returns the members to greet.
    pub(super) fn tick(
        &mut self,
        now: u64,
        is_present: impl Fn(NodeId) -> bool,
        is_starting: bool,
    ) -> Vec<NodeId> {
        self.now = now;
        let mut due = Vec::new();
        self.peers.retain(|id, peer| {
            if is_present(*id) {
                peer.seen = now;
                peer.refusal = None;
                peer.outage.on_connected(*id, &self.log);
                return true;
            }
            if !self.members.contains(id) {
                return now - peer.seen <= SESSION_TIMEOUTS * self.timeout;
            }
            if now - peer.seen > self.timeout && (peer.session.is_some() || !is_starting) {
                peer.outage.on_failure(
                    *id,
                    peer.addresses.preferred(),
                    "it doesn't respond",
                    false,
                    &self.log,
                );
            }
            due.extend((now >= peer.next_greeting).then_some(*id));
            true
        });
        due
    }

    /// Begins a handshake. Each address of the peer has its turn.
    pub(super) fn greet(&mut self, id: NodeId, identity: Identity) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let Some(target) = peer.addresses.choose(peer.greetings) else { return };
        peer.greetings = peer.greetings.wrapping_add(1);
        peer.next_greeting = self.now + GREETING_TICKS;
        self.greet_at(id, target.addr, identity);
    }

    pub(super) fn greet_at(&mut self, id: NodeId, addr: String, identity: Identity) {
        let to = addr.as_str().into();
        let greeting = Greeting { identity, asks: Some(Challenge { tick: self.now, addr }), answers: None };
        self.push(to, id, Uid(0), Content::Greeting(Box::new(greeting)));
    }

    pub(super) fn links(&self) -> Vec<Link> {
        let link = |(id, peer): (&NodeId, &Peer)| {
            let session = peer.session.as_ref().filter(|_| peer.seen == self.now);
            Link {
                id: *id,
                addr: session.map(|(_, addr)| &**addr).or(peer.addresses.preferred()).map(str::to_owned),
                service_addr: None,
                process: session.map(|(identity, _)| identity.process),
                is_connected: session.is_some(),
                error: peer.refusal.clone(),
            }
        };
        self.peers.iter().map(link).collect()
    }

    /// Returns whether the limit on nodes that aren't members allows this peer.
    pub(super) fn has_room(&self, id: NodeId) -> bool {
        self.peers.contains_key(&id) || self.peers.len() < self.members.len() + MAX_GUESTS
    }

    /// Handles the greeting of an admitted peer, and replies as `own`. Returns whether it has a session now.
    pub(super) fn on_greeting(
        &mut self,
        Greeting { identity, asks, answers }: Greeting,
        own: Identity,
    ) -> bool {
        if answers
            .as_ref()
            .is_some_and(|it| self.now.saturating_sub(it.tick) > SESSION_TIMEOUTS * self.timeout)
        {
            return false;
        }
        let (id, process, is_complete) = (identity.id, identity.process, answers.is_some());
        let addr: Arc<str> = answers.as_ref().map_or(&identity.addr, |it| &it.addr).as_str().into();
        let now = self.now;
        let peer = self.peer(id);
        peer.addresses.set_told(&identity.addr);
        peer.seen = now;
        if is_complete {
            peer.session = Some((identity, addr.clone()));
        }
        if asks.is_some() {
            let own_question = (!is_complete).then(|| Challenge { tick: self.now, addr: addr.to_string() });
            let reply = Greeting { identity: own, asks: own_question, answers: asks };
            self.push(addr, id, process, Content::Greeting(Box::new(reply)));
        }
        is_complete
    }

    pub(super) fn refuse(&mut self, other: &Identity, refusal: &Refusal) {
        let rejection = refusal.rejection(self.id);
        self.push(other.addr.as_str().into(), other.id, other.process, Content::Refusal(rejection));
    }

    /// Logs why a peer has refused this node.
    pub(super) fn on_refused(&mut self, id: NodeId, reason: &str) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.refusal = Some(reason.to_owned());
            peer.outage.on_failure(id, peer.addresses.preferred(), reason, true, &self.log);
        }
    }

    pub(crate) fn refusal(&self) -> Option<(NodeId, &str)> {
        self.peers.iter().find_map(|(id, peer)| Some((*id, peer.refusal.as_deref()?)))
    }

    /// Ends the sessions of the refuted processes, and returns their ids.
    pub(super) fn end(&mut self, is_refuted: impl Fn(&Identity) -> bool) -> Vec<NodeId> {
        let ended = self.peers.values_mut().filter_map(|peer| peer.session.take_if(|(it, _)| is_refuted(it)));
        ended.map(|(identity, _)| identity.id).collect()
    }

    /// Queues a datagram. Returns false if the peer has no session.
    pub(super) fn send(&mut self, to: NodeId, content: Content) -> bool {
        let Some((peer, addr)) = self.peers.get(&to).and_then(|it| it.session.as_ref()) else { return false };
        self.push(addr.clone(), to, peer.process, content);
        true
    }

    pub(super) fn broadcast(&mut self, content: &Content) {
        for id in self.peers.keys().copied().collect::<Vec<_>>() {
            self.send(id, content.clone());
        }
    }

    fn push(&mut self, addr: Arc<str>, to: NodeId, receiver: Uid, content: Content) {
        self.outbox
            .push_back((addr, Datagram { from: self.id, to, sender: self.process, receiver, content }));
    }

    pub(crate) fn next_datagram(&mut self) -> Option<(Arc<str>, Datagram)> {
        self.outbox.pop_front()
    }
}
