//! Starts the transport on its listening socket.

use std::collections::BTreeMap;
use std::net::Shutdown;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use raft_driver::disk::SnapshotStore;
use raft_driver::internal::PeerEvent;
use raft_driver::internal::handshake::Identity;
use raft_proto::NodeId;
use slog::{Logger, o};
use socket2::Socket;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::inbox::Inbox;
use super::incoming;
use super::network::{Listener, Network};
use super::peer::Peers;
use super::signs::SILENCE;
use super::spare::Spare;
use super::state::Transport;
use super::tasks::Tasks;
use super::tls::{self, Tls};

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

/// A listening socket whose port is free once this is dropped.
pub(crate) struct OwnedPort(pub(crate) Socket);

impl Drop for OwnedPort {
    fn drop(&mut self) {
        // Closing the socket isn't enough, because a child process has a copy of it while it starts. Some
        // systems can't shut a listening socket down.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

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
        Transport::start_on(Network::Tcp, Listener::Tcp(listener), settings, events, store, log)
    }

    pub(super) fn start_on(
        network: Network,
        listener: Listener,
        settings: Settings,
        events: mpsc::Sender<PeerEvent>,
        store: SnapshotStore,
        log: &Logger,
    ) -> Arc<Transport> {
        let log = log.new(o!("module" => "transport"));
        let Settings { own, tls, patience, members } = settings;
        let silence = u64::try_from((patience * SILENCE).as_millis()).unwrap_or(u64::MAX);
        let own = Identity { silence_ms: silence, ..own };
        let peers = RwLock::new(Peers::new(members));
        let transport = Arc::new(Transport {
            own,
            network,
            cluster: watch::Sender::default(),
            tls: watch::Sender::new(tls.map(Arc::new)),
            patience,
            peers,
            events,
            refusals: Default::default(),
            started: Instant::now(),
            store,
            inbox: Inbox::default(),
            spare: Spare::shared(),
            links: Default::default(),
            recorder: Default::default(),
            round_trips: Default::default(),
            runtime: Handle::current(),
            tasks: Tasks::default(),
            log,
        });
        transport.spawn(tls::remind(transport.own.id, transport.tls.subscribe(), transport.log.clone()));
        transport.spawn(incoming::run(transport.clone(), listener));
        transport
    }

    /// Ends all copies of the listening socket when the node stops.
    pub(crate) fn free_at_stop(&self, port: OwnedPort) {
        self.spawn(async move {
            let _port = port;
            std::future::pending().await
        });
    }
}
