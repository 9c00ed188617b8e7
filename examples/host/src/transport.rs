//! Messages between nodes, over TCP.
//!
//! Each node opens its own connections to every other node. The other side only answers the handshake, and
//! then shows that it is alive. Each kind of traffic has a connection of its own:
//!
//! | lane | messages | |
//! |---|---|---|
//! | control | heartbeats, votes, acknowledgements, reads | small, so they never wait for data |
//! | appends | entries | those of an old term are dropped from the queue |
//! | snapshot | one snapshot | opened when it is needed |
//!
//! A slow or unreachable peer delays only its own queues. They are bounded: messages that don't fit are
//! dropped, and the core is told that the peer is unreachable. Raft sends important messages again.
//!
//! All groups share the connections. Each message carries the number of its group.
//!
//! * [`faults`]: disturbs and observes the messages, for tests and demonstrations
//! * [`frame`]: the framing of packets, and the limit on their size
//! * [`packet`]: the content of the frames
//! * [`hello`]: the handshake
//! * [`outgoing`]: connecting and reconnecting
//! * [`lane`]: the queue of a connection, and writing
//! * [`incoming`]: accepting connections and reading
//! * [`members`]: the other nodes and their addresses, which change while the server runs
//! * [`snapshots`]: sending and receiving snapshots
//! * [`signs`]: signs of life, and what follows from their absence
//! * [`spare`]: files for connections when too many are open
//! * [`tasks`]: the tasks of the connections
//! * [`tls`](self::tls): encryption

#[cfg(feature = "faults")]
mod faults;
#[cfg(not(feature = "faults"))]
#[path = "transport/no_faults.rs"]
mod faults;
mod frame;
pub(crate) mod hello;
mod incoming;
mod lane;
mod members;
mod outgoing;
mod packet;
mod signs;
mod snapshots;
mod spare;
mod tasks;
#[cfg(feature = "tls")]
mod tls;
#[cfg(not(feature = "tls"))]
#[path = "transport/no_tls.rs"]
mod tls;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::panic::RefUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak};
use std::time::Duration;

use raft_proto::{Body, Message, NodeId, Term};
use slog::{Logger, o};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};

use crate::address_book::Uid;
use crate::disk::SnapshotStore;
use crate::group::GroupId;
#[cfg(feature = "faults")]
pub use faults::{LinkFault, LinkFaults, Recording, Sent, Traffic};
use faults::{Links, Recorder};
use hello::{Identity, Known, Purpose};
use lane::Lane;
use members::Addresses;
pub(crate) use packet::Packet;
pub(crate) use tls::Tls;
#[cfg(feature = "tls")]
pub use tls::crypto_provider;

/// The maximum number of packets that wait for a connection. Thousands of groups may send one at the same
/// time. The core's limit on in-flight data bounds their size.
const QUEUE: usize = 64 << 10;

/// After this many times its patience, a node closes a connection on which nothing arrives.
const SILENCE: u32 = 3;

/// An event from another node, or about the connection to it.
#[derive(Debug)]
pub(crate) enum PeerEvent {
    /// A packet arrived from this node.
    Packet(NodeId, Packet),
    /// A message of this group to this peer was dropped.
    Dropped(GroupId, NodeId),
    /// The connection to this peer failed.
    Unreachable(NodeId),
    /// A node has connected.
    Connected {
        id: NodeId,
        directory: Uid,
        process: Uid,
        /// The latest version of commands that it knows.
        commands: u32,
    },
    /// A node has no connection to this one any more.
    Disconnected(NodeId),
    /// The file of the group's snapshot is damaged, so it can't be sent.
    SnapshotDamaged(GroupId),
    /// A snapshot transfer ended.
    SnapshotSent {
        /// The group.
        group: GroupId,
        /// The receiver.
        to: NodeId,
        /// Whether it succeeded.
        ok: bool,
    },
}

/// Another node.
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    addresses: Mutex<Addresses>,
    control: Lane,
    appends: Lane,
    /// The highest term of the messages of each group for this peer. Entries of earlier terms needn't be sent
    /// any more.
    terms: Mutex<HashMap<GroupId, Term>>,
    /// Whether the node is in the configuration, as far as this node knows.
    member: AtomicBool,
    /// Changes when this node should connect to the peer at once: it has just connected to this one, or has
    /// another address.
    wake: watch::Sender<u64>,
    service_addr: Mutex<Option<String>>,
    /// The groups whose snapshot is being sent to the peer, or waits for its turn.
    streaming: Mutex<BTreeSet<GroupId>>,
    /// Locked while a snapshot is being sent.
    stream: tokio::sync::Mutex<()>,
    /// The data directory and process that are connected to this node, and the number of connections.
    present: Mutex<Option<((Uid, Uid), usize)>>,
    /// The reason why the last attempt to connect failed.
    error: Mutex<Option<String>>,
    counters: Counters,
}

#[derive(Default)]
struct Counters {
    dropped: AtomicU64,
    appends: AtomicU64,
    entries: AtomicU64,
    snapshots_sent: AtomicU64,
    snapshots_failed: AtomicU64,
}

/// The connections between this node and another one.
#[derive(Clone, Debug, serde::Serialize)]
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
    fn lane(&self, purpose: Purpose) -> Option<&Lane> {
        match purpose {
            Purpose::Control => Some(&self.control),
            Purpose::Appends => Some(&self.appends),
            Purpose::Snapshot => None,
        }
    }

    fn addresses(&self) -> MutexGuard<'_, Addresses> {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn streaming(&self) -> MutexGuard<'_, BTreeSet<GroupId>> {
        self.streaming.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn terms(&self) -> MutexGuard<'_, HashMap<GroupId, Term>> {
        self.terms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the message has entries of an old term.
    fn is_outdated(&self, packet: &Packet) -> bool {
        match packet {
            Packet::Message(group, message) if matches!(message.body, Body::AppendEntries(_)) => {
                self.terms().get(group).is_some_and(|term| message.term < *term)
            }
            _ => false,
        }
    }

    fn set_error(&self, error: Option<String>) {
        *self.error.lock().unwrap_or_else(PoisonError::into_inner) = error;
    }

    fn present(&self) -> MutexGuard<'_, Option<((Uid, Uid), usize)>> {
        self.present.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a connection. Returns `None` if the node runs twice: with another data directory, or with a
    /// copy of this one.
    fn admit(self: &Arc<Peer>, directory: Uid, process: Uid) -> Option<Presence> {
        let (mut present, own) = (self.present(), (directory, process));
        let (known, connections) = present.unwrap_or((own, 0));
        if known != own {
            return None;
        }
        *present = Some((own, connections + 1));
        Some(Presence(Arc::downgrade(self)))
    }

    fn wake(&self) {
        self.wake.send_modify(|number| *number = number.wrapping_add(1));
    }

    /// Returns the address at which clients reach the peer, if it is known.
    pub(crate) fn service_addr(&self) -> Option<String> {
        self.service_addr.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn update_service_addr(&self, identity: &Identity) {
        *self.service_addr.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(identity.service_addr.clone());
    }
}

/// A connection from a node. While there is one, other processes with this id are refused.
struct Presence(Weak<Peer>);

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

/// A connection, encrypted or not.
pub(crate) trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

pub(crate) type Stream = Box<dyn Connection>;

/// The settings of the connections.
pub(crate) struct Settings {
    /// The identity of this node. Its cluster is learned later.
    pub(crate) own: Identity,
    pub(crate) tls: Option<Tls>,
    /// The time after which an unresponsive connection is replaced.
    pub(crate) patience: Duration,
    /// The addresses of the members, as far as they are set.
    pub(crate) members: BTreeMap<NodeId, String>,
}

/// The connections to all other nodes.
pub(crate) struct Transport {
    own: Identity,
    /// The facts about the cluster, as far as this node knows.
    cluster: watch::Sender<Known>,
    /// Encrypts new connections, if it is set.
    tls: watch::Sender<Option<Arc<Tls>>>,
    /// The time after which an unresponsive connection is replaced.
    patience: Duration,
    peers: RwLock<members::Peers>,
    events: mpsc::Sender<PeerEvent>,
    store: SnapshotStore,
    inbox: snapshots::Inbox,
    spare: spare::Spare,
    links: Links,
    recorder: Recorder,
    runtime: Handle,
    tasks: Mutex<tasks::Tasks>,
    log: Logger,
}

/// After a panic, all locks can still be used.
impl RefUnwindSafe for Transport {}

impl Transport {
    /// Starts accepting connections on the current runtime. Connections to other nodes are opened once
    /// [`set_members`](Transport::set_members) is called.
    pub(crate) fn start(
        settings: Settings,
        listener: TcpListener,
        events: mpsc::Sender<PeerEvent>,
        store: SnapshotStore,
        log: &Logger,
    ) -> Arc<Transport> {
        let log = log.new(o!("module" => "transport"));
        let Settings { own, tls, patience, members } = settings;
        let silence = u64::try_from((patience * SILENCE).as_millis()).ok();
        let own = Identity { silence_ms: silence, ..own };
        let peers = RwLock::new(members::Peers::new(members));
        let transport = Arc::new(Transport {
            own,
            cluster: watch::Sender::default(),
            tls: watch::Sender::new(tls.map(Arc::new)),
            patience,
            peers,
            events,
            store,
            inbox: snapshots::Inbox::default(),
            spare: spare::Spare::new(),
            links: Default::default(),
            recorder: Default::default(),
            runtime: Handle::current(),
            tasks: Mutex::default(),
            log,
        });
        transport.spawn(tls::remind(transport.own.id, transport.tls.subscribe(), transport.log.clone()));
        transport.spawn(incoming::run(transport.clone(), listener));
        transport
    }

    fn tls(&self) -> Option<Arc<Tls>> {
        self.tls.borrow().clone()
    }

    /// Replaces the certificates for new connections.
    ///
    /// # Errors
    /// Returns an error if connections aren't encrypted, or if the other nodes accept the old certificate but
    /// not the new one.
    pub(crate) fn set_tls(&self, new: Tls) -> Result<(), String> {
        let Some(old) = self.tls() else {
            return Err("the node was started without certificates; restart it with them".to_owned());
        };
        if old.check(self.own.id).is_ok() {
            new.check(self.own.id).map_err(|error| error.to_string())?;
        }
        self.tls.send_replace(Some(Arc::new(new)));
        Ok(())
    }

    /// Returns when this node's certificate expires, in seconds since 1970.
    pub(crate) fn certificate_expires(&self) -> Option<u64> {
        self.tls()?.expires()
    }

    /// Returns the identity to send in a handshake with this node.
    fn identity(&self, other: NodeId) -> Identity {
        self.cluster.borrow().introduce(&self.own, other)
    }

    /// Completes when this node learns that the other one isn't who it said, or belongs to another cluster.
    fn refuted(&self, other: &Identity) -> impl Future<Output = io::Error> + use<> {
        let (own, other, mut cluster) = (self.own.clone(), other.clone(), self.cluster.subscribe());
        async move {
            let known = cluster.wait_for(|known| own.check(&other, known).is_err()).await;
            match known.map(|known| own.check(&other, &known)) {
                Ok(Err(refusal)) => refusal.into(),
                Ok(Ok(())) | Err(_) => io::ErrorKind::Interrupted.into(),
            }
        }
    }

    /// Waits while this node has entries, but doesn't know the identity of their cluster.
    pub(crate) async fn founded(&self) {
        // Can't fail, because the transport has the sender.
        let _ = self.cluster.subscribe().wait_for(|known| !known.is_founding()).await;
    }

    /// Queues each message of a group until the next [`flush`](Transport::flush), or drops it if the queue is
    /// full or the peer isn't connected. Never waits. Returns the peers for which a message was dropped.
    pub(crate) fn send(
        self: &Arc<Transport>,
        group: GroupId,
        messages: impl IntoIterator<Item = Message>,
    ) -> Vec<NodeId> {
        let recorded =
            messages.into_iter().inspect(|message| self.recorder.sent(group, message, &self.links));
        self.deliver(group, recorded.filter_map(|message| self.pass(group, message)))
    }

    fn deliver(
        self: &Arc<Transport>,
        group: GroupId,
        messages: impl IntoIterator<Item = Message>,
    ) -> Vec<NodeId> {
        let mut lost = Vec::new();
        for message in messages {
            let Some(peer) = &self.peer(message.to) else { continue };
            let (lane, entries) = match &message.body {
                Body::InstallSnapshot(_) => {
                    self.send_snapshot(peer, group, message);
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

    /// Notes that a group's state machine was restored from a snapshot, and that the messages about it are
    /// sent.
    pub(crate) fn restored(&self, group: GroupId) {
        self.inbox.restored(group);
    }

    /// Returns the state of the connections to the other nodes.
    pub(crate) fn links(&self) -> Vec<PeerLink> {
        let link = |peer: &Arc<Peer>| PeerLink {
            id: peer.id.get(),
            raft_addr: peer.addresses().current(),
            service_addr: peer.service_addr(),
            member: peer.member.load(Ordering::Acquire),
            connected: peer.control.is_connected() && peer.appends.is_connected(),
            error: peer.error.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            messages_dropped: peer.counters.dropped.load(Ordering::Relaxed),
            appends_sent: peer.counters.appends.load(Ordering::Relaxed),
            entries_sent: peer.counters.entries.load(Ordering::Relaxed),
            snapshots_sent: peer.counters.snapshots_sent.load(Ordering::Relaxed),
            snapshots_failed: peer.counters.snapshots_failed.load(Ordering::Relaxed),
        };
        self.known().iter().map(link).collect()
    }

    /// Returns a node's service address. Other nodes report theirs when they connect.
    pub(crate) fn service_addr(&self, id: NodeId) -> Option<String> {
        if id == self.own.id {
            return Some(self.own.service_addr.clone());
        }
        self.peer(id)?.service_addr()
    }

    fn send_snapshot(self: &Arc<Transport>, peer: &Arc<Peer>, group: GroupId, message: Message) {
        // Send each group's snapshot only once at a time. The result tells the core what to do next.
        if peer.streaming().insert(group) {
            let log = self.log.new(o!("peer" => peer.id.get(), "group" => group.0));
            self.spawn(snapshots::send(self.clone(), peer.clone(), group, message, log));
        }
    }
}
