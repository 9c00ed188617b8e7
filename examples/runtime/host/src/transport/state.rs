//! The state that all connections of a node share.

use std::io;
use std::panic::RefUnwindSafe;
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use raft_driver::GroupId;
use raft_driver::disk::SnapshotStore;
use raft_driver::internal::PeerEvent;
use raft_driver::internal::handshake::{Identity, Known, Refusals};
use raft_proto::NodeId;
use slog::Logger;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::faults::{Links, Recorder};
use super::inbox::Inbox;
use super::network::Network;
use super::peer::{Peer, PeerLink, Peers};
use super::round_trips::RoundTrips;
use super::spare::Spare;
use super::tasks::Tasks;
use super::tls::Tls;

/// The connections to all other nodes.
pub(crate) struct Transport {
    pub(super) own: Identity,
    pub(super) network: Network,
    /// The facts about the cluster, as far as this node knows.
    pub(super) cluster: watch::Sender<Known>,
    /// Encrypts new connections, if it is set.
    pub(super) tls: watch::Sender<Option<Arc<Tls>>>,
    /// The time after which an unresponsive connection is replaced.
    pub(super) patience: Duration,
    pub(super) peers: RwLock<Peers>,
    pub(super) events: mpsc::Sender<PeerEvent>,
    /// The reasons for which this node has refused connections.
    pub(super) refusals: Mutex<Refusals>,
    pub(super) started: Instant,
    pub(super) store: SnapshotStore,
    pub(super) inbox: Inbox,
    pub(super) spare: Arc<Spare>,
    pub(super) links: Links,
    pub(super) recorder: Recorder,
    pub(crate) round_trips: RoundTrips,
    pub(super) runtime: Handle,
    pub(super) tasks: Tasks,
    pub(super) log: Logger,
}

/// After a panic, all locks can still be used.
impl RefUnwindSafe for Transport {}

impl Transport {
    pub(super) fn tls(&self) -> Option<Arc<Tls>> {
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

    /// Returns when this node's certificate or its CA expires, in seconds since 1970.
    pub(crate) fn certificate_expires(&self) -> Option<u64> {
        self.tls()?.expires()
    }

    /// Returns the identity to send in a handshake with this node.
    pub(super) fn identity(&self, other: NodeId) -> Identity {
        self.cluster.borrow().introduce(&self.own, other).running_for(self.started.elapsed())
    }

    /// Completes when this node learns that the other one isn't who it said, or belongs to another cluster.
    pub(super) fn refuted(&self, other: &Identity) -> impl Future<Output = io::Error> + use<> {
        let (own, other, mut cluster) = (self.own.clone(), other.clone(), self.cluster.subscribe());
        async move {
            let known = cluster.wait_for(|known| own.check(&other, known).is_err()).await;
            match known.map(|known| own.check(&other, &known)) {
                Ok(Err(refusal)) => refusal.into(),
                Ok(Ok(())) | Err(_) => io::ErrorKind::Interrupted.into(),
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
        self.known().iter().map(|peer| peer.link()).collect()
    }

    /// Returns the address at which a node accepts messages from the others.
    pub(crate) fn raft_addr(&self, id: NodeId) -> Option<String> {
        if id == self.own.id { Some(self.own.addr.clone()) } else { self.peer(id)?.link().raft_addr }
    }

    /// Returns a node's service address. Other nodes report theirs when they connect.
    pub(crate) fn service_addr(&self, id: NodeId) -> Option<String> {
        if id == self.own.id {
            return Some(self.own.service_addr.clone());
        }
        self.peer(id)?.service_addr()
    }

    fn read_peers(&self) -> RwLockReadGuard<'_, Peers> {
        self.peers.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn write_peers(&self) -> RwLockWriteGuard<'_, Peers> {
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

    /// Runs a task until the node stops. Doesn't run it if the node has stopped.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        // With a single type of task, the compiler makes only one copy of tokio's code for it.
        self.tasks.spawn(&self.runtime, Box::pin(task))
    }

    /// Closes all connections, and the listener.
    pub(crate) fn stop(&self) {
        self.tasks.stop();
    }

    /// Waits until the port and the data directory are no longer in use, after [`stop`](Transport::stop).
    pub(crate) async fn ended(&self) {
        self.tasks.ended().await;
    }
}
