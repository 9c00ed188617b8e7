//! The settings and the parts of the service.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_etcd::hub::{Hub, StreamId};
use raft_etcd::messages::WatchResponse;
use raft_host::{Host, WriteSnapshot};
use raft_kv::machine::{Replica, Space};
use raft_proto::NodeId;
use slog::Logger;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::time::{Instant, timeout_at};

use super::capacity::{Gate, Usage};
use super::memory::{Charged, Memory};
use super::pacing::Pacing;
use crate::access::{Denied, Identity, Right};
use crate::server::budget::Budget;
use crate::server::credentials::Credentials;
use crate::server::error::Error;
use crate::server::peers::Peers;
use crate::web::connections::Pool;
use crate::web::origin::Hosts;
use crate::web::watch::Monitor;

/// The number of backups that a node sends at once. Each has a thread, and keeps old values in memory.
const BACKUPS: usize = 8;
/// The time without a leader after which streams that require one end.
const LEADERLESS_STREAM: Duration = Duration::from_secs(2);

tokio::task_local! {
    static CALL_DEADLINE: Option<Instant>;
}

/// Runs a call so that none of its steps gets a later [deadline](Service::deadline) than this one.
pub(in crate::server) fn by_deadline<F: Future>(
    deadline: Option<Instant>,
    call: F,
) -> impl Future<Output = F::Output> {
    CALL_DEADLINE.scope(deadline, call)
}

/// The settings that both protocols need.
pub(in crate::server) struct Settings {
    pub(in crate::server) id: NodeId,
    /// The URL at which clients of etcd's protocol reach this node.
    pub(in crate::server) etcd_url: Option<String>,
    /// Whether the nodes serve clients with HTTPS.
    pub(in crate::server) https: bool,
    /// Whether the connections between the nodes are encrypted.
    pub(in crate::server) encrypts_peers: bool,
    /// The slots of the clients of both protocols.
    pub(in crate::server) connections: Arc<Pool>,
    /// The host names that clients may use.
    pub(in crate::server) hosts: Hosts,
    pub(in crate::server) max_body: u64,
    /// The budget for responses, and that for events, in bytes.
    pub(in crate::server) max_response_memory: u64,
    pub(in crate::server) request_timeout: Duration,
    /// The current certificates and tokens.
    pub(in crate::server) credentials: watch::Receiver<Arc<Credentials>>,
    /// Becomes true when the server stops, so that endless responses must end.
    pub(in crate::server) stopping: watch::Receiver<bool>,
    pub(in crate::server) monitor: Arc<Monitor>,
    pub(in crate::server) log: Logger,
}

/// The watches of all streams, and the means to reach each stream.
#[derive(Default)]
pub(super) struct Watches {
    pub(super) hub: Hub,
    pub(super) receivers: HashMap<StreamId, Arc<Receiver>>,
}

/// The part of a stream that its task shares with the dispatcher of changes.
pub(super) struct Receiver {
    pub(super) id: StreamId,
    pub(super) waker: Notify,
    /// Set while the task has no responses to send. The dispatcher then holds this lock to send in its place.
    pub(super) sink: Mutex<Option<Arc<dyn Sink>>>,
}

/// Takes the responses of a stream without waiting.
pub(in crate::server) trait Sink: Send + Sync {
    /// Returns the size in protobuf up to which it takes responses now, or `None` if it is full.
    fn room(&self) -> Option<usize>;
    fn send(&self, responses: Vec<WatchResponse>);
}

/// A renewal of leases that waits to share a write, or a call to the leader, with others.
pub(super) struct Renewal {
    pub(super) ids: Vec<i64>,
    /// Receives the revision, and the time of each lease.
    pub(super) answer: oneshot::Sender<Result<(i64, Vec<i64>), Error>>,
}

/// The renewals for the next write.
#[derive(Default)]
pub(super) struct Unwritten {
    pub(super) renewals: VecDeque<Renewal>,
    pub(super) pacing: Pacing,
}

/// The figures about the store that monitoring shows.
#[derive(Clone, Default)]
pub(in crate::server) struct Sizes {
    pub(in crate::server) keys: usize,
    pub(in crate::server) sessions: usize,
    pub(in crate::server) space: Space,
    pub(in crate::server) usage: Usage,
}

/// See the [module](super).
pub(in crate::server) struct Service {
    pub(in crate::server) settings: Settings,
    /// A handle that forwards to the leader.
    pub(in crate::server) node: Host<Replica>,
    pub(in crate::server) peers: Peers,
    /// The memory of all request bodies.
    pub(in crate::server) requests: Budget,
    pub(in crate::server) renewals: Budget,
    /// Each running `Lock` or `Campaign` call holds a receiver, so that a shutdown can wait for its cleanup.
    pub(in crate::server) waiters: watch::Sender<()>,
    /// A random id of this process.
    pub(super) process: u64,
    /// A handle that doesn't forward.
    pub(super) here: Host<Replica>,
    pub(super) responses: Memory,
    pub(super) events: Memory,
    /// A permit for each thread that may do long reads.
    readers: Arc<Semaphore>,
    backups: Arc<Semaphore>,
    /// The only permit for computing a checksum, which keeps old values in memory.
    pub(super) checksums: Semaphore,
    /// Whether the store is known to count revisions.
    pub(super) is_enabled: AtomicBool,
    /// The sizes when the store could last be read.
    pub(super) last_sizes: Mutex<Sizes>,
    /// The size of the store that fits into this node's memory, in bytes.
    pub(super) memory_capacity: AtomicU64,
    pub(super) gate: Mutex<Gate>,
    pub(super) watches: Mutex<Watches>,
    /// Notified when a stream of watches opens.
    pub(super) opened: Notify,
    /// The renewals for the next write, and the notice that its time has changed.
    pub(super) unwritten: Mutex<Unwritten>,
    pub(super) rescheduled: Notify,
    /// The renewals for the next call to the leader, and the notice that there are some.
    pub(super) overdue: Mutex<VecDeque<Renewal>>,
    pub(super) has_overdue: Notify,
}

impl Service {
    /// Creates the service. `threads` is the number of processors.
    pub(in crate::server) fn new(settings: Settings, node: Host<Replica>, threads: usize) -> Arc<Service> {
        let peers =
            Peers { own: settings.id, credentials: settings.credentials.clone(), https: settings.https };
        Arc::new(Service {
            here: node.clone().without_forwarding(),
            responses: Memory::new(settings.max_response_memory),
            events: Memory::new(settings.max_response_memory),
            readers: Arc::new(Semaphore::new(threads)),
            backups: Arc::new(Semaphore::new(BACKUPS)),
            checksums: Semaphore::new(1),
            is_enabled: AtomicBool::new(false),
            last_sizes: Mutex::default(),
            memory_capacity: AtomicU64::new(u64::MAX),
            gate: Mutex::default(),
            watches: Mutex::default(),
            opened: Notify::new(),
            unwritten: Mutex::default(),
            rescheduled: Notify::new(),
            overdue: Mutex::default(),
            has_overdue: Notify::new(),
            waiters: watch::Sender::new(()),
            process: fastrand::u64(..),
            settings,
            peers,
            requests: Budget::default(),
            renewals: Budget::for_renewals(),
            node,
        })
    }

    /// Returns the time at which a request that begins now must end. See also [`by_deadline`].
    pub(in crate::server) fn deadline(&self) -> Instant {
        let own = Instant::now() + self.settings.request_timeout;
        CALL_DEADLINE.try_get().ok().flatten().map_or(own, |call| call.min(own))
    }

    /// Returns the right of a client.
    pub(in crate::server) fn right_of(&self, client: Identity<'_>) -> Result<Right, Denied> {
        self.settings.credentials.borrow().right_of(client)
    }

    /// Waits until a client no longer has a right, because the settings were reloaded. Each port has its
    /// own rule for a client's `right`.
    pub(in crate::server) async fn withdrawn(
        &self,
        right: impl Fn(&Credentials) -> Result<Right, Denied>,
        needed: Right,
    ) -> Denied {
        let mut credentials = self.settings.credentials.clone();
        loop {
            let now = right(&credentials.borrow_and_update());
            if let Err(denied) = now.and_then(|right| right.allows(needed)) {
                return denied;
            }
            if credentials.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Waits until the server stops.
    pub(in crate::server) async fn stopped(&self) {
        // Fails if the server has stopped.
        let _ = self.settings.stopping.clone().wait_for(|stopping| *stopping).await;
    }

    /// Waits until streams must move to another node, and returns the reason.
    pub(in crate::server) async fn unfit(&self, needs_leader: bool) -> Error {
        tokio::select! {
            biased;
            () = self.node.removed() => Error::Removed,
            () = self.node.leaderless_for(LEADERLESS_STREAM), if needs_leader => {
                Error::no_leader(self.node.view())
            }
        }
    }

    /// Waits until the budget of responses has these bytes.
    pub(in crate::server) async fn reserve(
        &self,
        bytes: u64,
        deadline: Instant,
    ) -> Result<Charged<()>, Error> {
        self.responses.reserve(bytes, Some(deadline)).await
    }

    /// Returns the number of bytes that large responses and events use.
    pub(in crate::server) fn memory_used(&self) -> [u64; 2] {
        [self.responses.used(), self.events.used()]
    }

    /// Takes a snapshot of this node's state for a backup, once it is its turn.
    pub(in crate::server) async fn backup(&self, deadline: Instant) -> Result<WriteSnapshot, Error> {
        let turn =
            timeout_at(deadline, self.backups.clone().acquire_owned()).await.map_err(|_| Error::Busy)?;
        let write = self.local(|machine| machine.backup()).await?;
        Ok(Box::new(move |to| write(to).map(|()| drop(turn))))
    }

    /// Runs long work on a thread of its own, once it is its turn. Without a deadline, it waits for that.
    pub(in crate::server) async fn aside<T: Send + 'static>(
        &self,
        deadline: Option<Instant>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let turn = self.readers.clone().acquire_owned();
        let turn = match deadline {
            Some(deadline) => timeout_at(deadline, turn).await.map_err(|_| Error::Busy)?,
            None => turn.await,
        };
        // The turn lasts until the work ends, even if the client has gone.
        let done = crate::task::spawn_blocking(move || (work(), turn)).await;
        done.map(|(output, _)| output).map_err(|_| raft_etcd::Error::STOPPED.into())
    }
}
