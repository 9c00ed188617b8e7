//! The other nodes and their addresses.
//!
//! An address can come from three sources. The peer's task tries them in this order:
//!
//! 1. the node itself, when it connects;
//! 2. this node's settings;
//! 3. the membership change that added the node (kept in the address book).
//!
//! The first matters for a node that was down while a new leader was added. Only that leader can tell it
//! about the change, so the node must accept a connection from an unknown node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLockReadGuard, RwLockWriteGuard};

use raft_proto::{ConfState, NodeId};
use slog::{info, o};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::hello::{Identity, Purpose};
use super::{Counters, Lane, Peer, Transport, outgoing};
use crate::address_book::{AddressBook, members};

/// The maximum number of non-members that are connected at the same time.
const GUESTS: usize = 16;

/// The addresses of a peer, by their sources.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    told: Option<String>,
    configured: Option<String>,
    booked: Option<String>,
    /// The address of the last successful connection.
    current: Option<Target>,
}

/// An address to connect to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    /// A host and its port.
    pub(super) addr: String,
    /// The number of the host's address to try first, if it has several. Another program may answer at one.
    pub(super) first: usize,
}

impl Addresses {
    /// Returns the address for this attempt to connect. Each address has its turn.
    pub(super) fn choose(&self, attempt: usize) -> Option<Target> {
        let mut all: Vec<&String> = Vec::new();
        for addr in [&self.told, &self.configured, &self.booked].into_iter().flatten() {
            if !all.contains(&addr) {
                all.push(addr);
            }
        }
        let addr = (*all.get(attempt.checked_rem(all.len())?)?).clone();
        Some(Target { addr, first: attempt / all.len() })
    }

    /// Returns the address that worked last, or the first one to try.
    pub(super) fn target(&self) -> Option<Target> {
        self.current.clone().or_else(|| self.choose(0))
    }

    /// Returns the host and port of [`target`](Addresses::target).
    pub(super) fn current(&self) -> Option<String> {
        self.target().map(|target| target.addr)
    }

    pub(super) fn set_current(&mut self, target: Option<Target>) {
        self.current = target;
    }
}

/// The other nodes.
pub(super) struct Peers {
    /// The addresses from the settings.
    configured: BTreeMap<NodeId, String>,
    members: BTreeSet<NodeId>,
    known: BTreeMap<NodeId, (Arc<Peer>, AbortHandle)>,
}

impl Peers {
    pub(super) fn new(configured: BTreeMap<NodeId, String>) -> Peers {
        Peers { configured, members: BTreeSet::new(), known: BTreeMap::new() }
    }
}

impl Transport {
    fn read_peers(&self) -> RwLockReadGuard<'_, Peers> {
        self.peers.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write_peers(&self) -> RwLockWriteGuard<'_, Peers> {
        self.peers.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn peer(&self, id: NodeId) -> Option<Arc<Peer>> {
        self.read_peers().known.get(&id).map(|(peer, _)| peer.clone())
    }

    /// Returns the nodes that are members or connected.
    pub(super) fn known(&self) -> Vec<Arc<Peer>> {
        let peers = self.read_peers();
        let present = peers.known.values().filter(|(_, dialling)| !dialling.is_finished());
        present.map(|(peer, _)| peer.clone()).collect()
    }

    /// Updates the members. `book` has the addresses from membership changes. A node that is joining has no
    /// configuration yet, so it connects to the nodes in its settings.
    pub(crate) fn set_members(self: &Arc<Transport>, state: &ConfState, book: &AddressBook) {
        self.cluster.send_if_modified(|known| known.set_members(&self.own, state, book));
        let peers = &mut *self.write_peers();
        peers.members = members(state).collect();
        if peers.members.is_empty() {
            peers.members = peers.configured.keys().copied().collect();
        }
        peers.members.remove(&self.own.id);
        for (id, (peer, _)) in &peers.known {
            if !peers.members.contains(id) && peer.member.swap(false, Ordering::AcqRel) {
                info!(self.log, "peer is no longer a member"; "peer" => id.get());
                peer.wake();
            }
        }
        for id in peers.members.clone() {
            let peer = self.dial(peers, id);
            let mut addresses = peer.addresses();
            let booked = book.addr(id).map(str::to_owned);
            if addresses.booked != booked {
                // The change is newer than the earlier address that the node told.
                addresses.told = None;
                addresses.booked = booked;
                drop(addresses);
                peer.wake();
            }
        }
    }

    /// Notes that this node has entries which came from one of these nodes, in a cluster whose identity it
    /// doesn't know yet.
    pub(crate) fn add_founders(&self, founders: impl Iterator<Item = NodeId>) {
        self.cluster.send_if_modified(|known| known.add_founders(founders));
    }

    /// Returns the peer for a node that has connected to this one. Returns `None` if it is unknown and there
    /// are too many unknown ones.
    pub(super) fn peer_for(self: &Arc<Transport>, identity: &Identity) -> Option<Arc<Peer>> {
        let peers = &mut *self.write_peers();
        peers.known.retain(|id, (_, dialling)| peers.members.contains(id) || !dialling.is_finished());
        let guests = peers.known.keys().filter(|id| !peers.members.contains(id)).count();
        let admitted =
            peers.known.contains_key(&identity.id) || peers.members.contains(&identity.id) || guests < GUESTS;
        admitted.then(|| self.dial(peers, identity.id))
    }

    /// Takes over the address that a node told.
    pub(super) fn told(peer: &Peer, identity: &Identity) {
        peer.addresses().told = Some(identity.addr.clone());
        peer.wake();
    }

    /// Makes sure that a task connects to this node.
    fn dial(self: &Arc<Transport>, peers: &mut Peers, id: NodeId) -> Arc<Peer> {
        let member = peers.members.contains(&id);
        let known = peers.known.get(&id);
        if let Some((peer, dialling)) = known
            && !dialling.is_finished()
        {
            peer.member.store(member, Ordering::Release);
            return peer.clone();
        }
        let configured = peers.configured.get(&id).cloned();
        let peer = Arc::new(Peer {
            id,
            addresses: Mutex::new(Addresses { configured, ..Addresses::default() }),
            control: Lane::default(),
            appends: Lane::default(),
            terms: Mutex::default(),
            member: AtomicBool::new(member),
            wake: watch::Sender::new(0),
            service_addr: Mutex::new(known.and_then(|(peer, _)| peer.service_addr())),
            streaming: Mutex::default(),
            stream: tokio::sync::Mutex::default(),
            present: Mutex::default(),
            error: Mutex::default(),
            counters: Counters::default(),
        });
        let run = |purpose| {
            let log = self.log.new(o!("peer" => id.get()));
            outgoing::run(self.clone(), peer.clone(), purpose, log)
        };
        let (control, appends) = (run(Purpose::Control), run(Purpose::Appends));
        let dialling = self.spawn(async {
            // If one of them gives up, both must start again once the node is a member.
            tokio::select! {
                () = control => {}
                () = appends => {}
            }
        });
        peers.known.insert(id, (peer.clone(), dialling));
        peer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_its_turn() {
        let addr = |text: &str| Some(text.to_owned());
        let target = |addr: &str, first| Some(Target { addr: addr.to_owned(), first });
        let mut addresses = Addresses::default();
        assert_eq!((addresses.choose(0), addresses.current()), (None, None));
        (addresses.told, addresses.configured, addresses.booked) =
            (addr("new:1"), addr("old:1"), addr("old:1"));
        assert_eq!(
            [0, 1, 2, 3].map(|attempt| addresses.choose(attempt)),
            [target("new:1", 0), target("old:1", 0), target("new:1", 1), target("old:1", 1)]
        );
        addresses.set_current(target("old:1", 1));
        assert_eq!((addresses.target(), addresses.current()), (target("old:1", 1), addr("old:1")));
    }
}
