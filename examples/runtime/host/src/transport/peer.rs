//! The state that this node keeps for each other node.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use raft_driver::internal::handshake::hello::Purpose;
use raft_driver::internal::handshake::{Identity, Outage};
use raft_driver::internal::{Addresses, Packet, Target, Transfers};
use raft_driver::{GroupId, Uid};
use raft_proto::{Body, NodeId, Term};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::lane::Lane;

/// Another node.
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    addresses: Mutex<Addresses>,
    /// The address of the last successful connection.
    reached: Mutex<Option<Target>>,
    pub(super) control: Lane,
    pub(super) appends: Lane,
    /// The highest term of the messages of each group for this peer. Entries of earlier terms needn't be sent
    /// any more.
    terms: Mutex<HashMap<GroupId, Term>>,
    /// Whether the node is in the configuration, as far as this node knows.
    pub(super) member: AtomicBool,
    /// Changes when this node should connect to the peer at once: it has just connected to this one, or has
    /// another address.
    pub(super) wake: watch::Sender<u64>,
    service_addr: Mutex<Option<String>>,
    /// The groups whose snapshot is being sent to the peer, or waits for its turn.
    streaming: Mutex<BTreeSet<GroupId>>,
    /// Locked while a snapshot is being sent.
    pub(super) stream: tokio::sync::Mutex<()>,
    /// The data directory and process that are connected to this node, and the number of connections.
    present: Mutex<Option<((Uid, Uid), usize)>>,
    /// The reason why the last attempt to connect failed.
    error: Mutex<Option<String>>,
    outage: Mutex<Outage>,
    pub(super) counters: Counters,
}

#[derive(Default)]
pub(super) struct Counters {
    pub(super) dropped: AtomicU64,
    pub(super) appends: AtomicU64,
    pub(super) entries: AtomicU64,
    pub(super) snapshots_sent: AtomicU64,
    pub(super) snapshots_failed: AtomicU64,
    /// The number of bytes that the receiver has of the latest snapshot.
    pub(super) snapshot_bytes: AtomicU64,
}

/// The connections between this node and another one.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct PeerLink {
    /// The other node's id.
    pub id: u64,
    /// The address at which this node connects to it, if one is known.
    pub raft_addr: Option<String>,
    /// The address at which clients reach it, if it is known. Not serialized, because its name depends on the
    /// service.
    #[serde(skip)]
    pub service_addr: Option<String>,
    /// Whether the node is in the configuration.
    pub member: bool,
    /// Whether this node is connected to it.
    pub connected: bool,
    /// The reason why this node can't connect to it.
    pub error: Option<String>,
    /// The number of messages that were dropped.
    pub messages_dropped: u64,
    /// The number of messages with entries that were sent.
    pub appends_sent: u64,
    /// The number of entries in them.
    pub entries_sent: u64,
    /// The number of snapshots that were sent.
    pub snapshots_sent: u64,
    /// The number of snapshots that couldn't be sent.
    pub snapshots_failed: u64,
}

impl Peer {
    /// Creates a peer without connections. `configured` is its address in this node's settings.
    pub(super) fn new(
        id: NodeId,
        member: bool,
        configured: Option<String>,
        service_addr: Option<String>,
    ) -> Peer {
        Peer {
            id,
            addresses: Mutex::new(Addresses::new(configured)),
            reached: Mutex::default(),
            control: Lane::default(),
            appends: Lane::default(),
            terms: Mutex::default(),
            member: AtomicBool::new(member),
            wake: watch::Sender::new(0),
            service_addr: Mutex::new(service_addr),
            streaming: Mutex::default(),
            stream: tokio::sync::Mutex::default(),
            present: Mutex::default(),
            error: Mutex::default(),
            outage: Mutex::default(),
            counters: Counters::default(),
        }
    }

    /// Returns the state of the connections to the peer.
    pub(super) fn link(&self) -> PeerLink {
        PeerLink {
            id: self.id.get(),
            raft_addr: self.target().map(|target| target.addr),
            service_addr: self.service_addr(),
            member: self.member.load(Ordering::Acquire),
            connected: self.control.is_connected() && self.appends.is_connected(),
            error: self.error.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            messages_dropped: self.counters.dropped.load(Ordering::Relaxed),
            appends_sent: self.counters.appends.load(Ordering::Relaxed),
            entries_sent: self.counters.entries.load(Ordering::Relaxed),
            snapshots_sent: self.counters.snapshots_sent.load(Ordering::Relaxed),
            snapshots_failed: self.counters.snapshots_failed.load(Ordering::Relaxed),
        }
    }

    pub(super) fn transfers(&self, group: GroupId) -> Transfers {
        let sending =
            self.streaming().contains(&group).then(|| self.counters.snapshot_bytes.load(Ordering::Relaxed));
        let [done, failed] = [&self.counters.snapshots_sent, &self.counters.snapshots_failed];
        Transfers { sending, done: done.load(Ordering::Relaxed), failed: failed.load(Ordering::Relaxed) }
    }

    pub(super) fn lane(&self, purpose: Purpose) -> Option<&Lane> {
        match purpose {
            Purpose::Control => Some(&self.control),
            Purpose::Appends => Some(&self.appends),
            Purpose::Snapshot => None,
        }
    }

    pub(super) fn addresses(&self) -> MutexGuard<'_, Addresses> {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_reached(&self, target: Option<Target>) {
        *self.reached.lock().unwrap_or_else(PoisonError::into_inner) = target;
    }

    /// Returns the address at which this node is connected to the peer, or else the first one to try.
    pub(super) fn target(&self) -> Option<Target> {
        let is_connected = self.control.is_connected() || self.appends.is_connected();
        let reached = self.reached.lock().unwrap_or_else(PoisonError::into_inner).clone();
        reached.filter(|_| is_connected).or_else(|| self.addresses().choose(0))
    }

    pub(super) fn streaming(&self) -> MutexGuard<'_, BTreeSet<GroupId>> {
        self.streaming.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn terms(&self) -> MutexGuard<'_, HashMap<GroupId, Term>> {
        self.terms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the message has entries of an old term.
    pub(super) fn is_outdated(&self, packet: &Packet) -> bool {
        match packet {
            Packet::Message(group, message) if matches!(message.body, Body::AppendEntries(_)) => {
                self.terms().get(group).is_some_and(|term| message.term < *term)
            }
            _ => false,
        }
    }

    pub(super) fn outage(&self) -> MutexGuard<'_, Outage> {
        self.outage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_error(&self, error: Option<String>) {
        *self.error.lock().unwrap_or_else(PoisonError::into_inner) = error;
    }

    pub(super) fn present(&self) -> MutexGuard<'_, Option<((Uid, Uid), usize)>> {
        self.present.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether another process than this one is connected with the peer's id.
    pub(super) fn runs_twice(&self, identity: &Identity) -> bool {
        self.present().is_some_and(|((_, process), _)| process != identity.process)
    }

    /// Counts a connection. Returns `None` if the node runs twice: with another data directory, or with a
    /// copy of this one.
    pub(super) fn admit(self: &Arc<Peer>, directory: Uid, process: Uid) -> Option<Presence> {
        let (mut present, own) = (self.present(), (directory, process));
        let (known, connections) = present.unwrap_or((own, 0));
        if known != own {
            return None;
        }
        *present = Some((own, connections + 1));
        Some(Presence(Arc::downgrade(self)))
    }

    pub(super) fn wake(&self) {
        self.wake.send_modify(|number| *number = number.wrapping_add(1));
    }

    /// Returns the address at which clients reach the peer, if it is known.
    pub(crate) fn service_addr(&self) -> Option<String> {
        self.service_addr.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn update_service_addr(&self, identity: &Identity) {
        *self.service_addr.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(identity.service_addr.clone());
    }
}

/// A connection from a node. While there is one, other processes with this id are refused.
pub(super) struct Presence(Weak<Peer>);

impl Drop for Presence {
    fn drop(&mut self) {
        let Some(peer) = self.0.upgrade() else { return };
        let mut present = peer.present();
        if let Some((_, connections)) = &mut *present {
            *connections -= 1;
            if *connections == 0 {
                *present = None;
            }
        }
    }
}

/// The other nodes.
pub(super) struct Peers {
    /// The addresses from the settings.
    pub(super) configured: BTreeMap<NodeId, String>,
    pub(super) members: BTreeSet<NodeId>,
    pub(super) known: BTreeMap<NodeId, (Arc<Peer>, AbortHandle)>,
}

impl Peers {
    pub(super) fn new(configured: BTreeMap<NodeId, String>) -> Peers {
        Peers { configured, members: BTreeSet::new(), known: BTreeMap::new() }
    }
}
