//! The settings of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::ToSocketAddrs;
use std::path::PathBuf;
use std::time::Duration;

use raft_core::Config;
use raft_driver::disk::{self, Disk, Identity};
use raft_proto::{ConfState, NodeId};
use slog::{Discard, Logger, o};
use tokio::net::TcpListener;

use super::error::StartError;
use crate::files::TlsFiles;
use crate::transport::Tls;

/// The time after which a leader resends a snapshot if it knows nothing about the transfer. The transport
/// reports how each transfer ended, so this only covers a lost report.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(600);

/// The basic settings of a node. [`new`](Options::new) has defaults for all but the addresses.
/// [`HostBuilder`](crate::HostBuilder) has the other settings.
///
/// ```
/// use raft_host::Options;
///
/// let members = [(1, "10.0.0.1:7101"), (2, "10.0.0.2:7101"), (3, "10.0.0.3:7101")];
/// let options = Options::new(1, "data").listen("10.0.0.1:7101").new_cluster(members);
/// ```
#[derive(Clone, Debug)]
pub struct Options {
    /// The node's id, at least 1. It must differ from those of all other nodes, former ones included.
    pub id: u64,
    /// The data directory. It is created if it doesn't exist.
    pub data_dir: PathBuf,
    /// A name that all nodes of the cluster share. Nodes with another name are refused. Default `raft`.
    pub cluster: String,
    /// The address on which to accept messages from other nodes, as `IP:PORT` or `HOST:PORT`.
    pub listen: String,
    /// Encrypts the connections between nodes. Required if the node listens on other addresses than those of
    /// this machine, unless `plain_text` is set. Default: none.
    pub tls: Option<TlsFiles>,
    /// Whether to send messages and data through a network without encryption, and to trust everyone who can
    /// reach this node. Default false.
    pub plain_text: bool,
    /// The address at which the other nodes reach this one. Default: its address in `members`, or else the
    /// one on which it listens.
    pub advertise: Option<String>,
    /// The address at which clients reach this node. The others learn it: see
    /// [`Host::service_addr`](crate::Host::service_addr). Raft doesn't use it.
    pub service_addr: String,
    /// The addresses of the members. A node that joins needs one that is running, and learns the others.
    pub members: BTreeMap<u64, String>,
    /// Whether this node joins a cluster that already exists, or has lost its disk. Otherwise it begins a new
    /// cluster together with `members`. Ignored if the data directory exists.
    pub join: bool,
    /// The length of a tick. Default 100 ms.
    pub tick: Duration,
    /// The shortest election timeout, in ticks. Default 10. If clients use lease reads, leave a node stopped
    /// for its old timeout before you start it with a shorter one.
    pub election_ticks: u32,
    /// The time between two heartbeats, in ticks. Default 1.
    pub heartbeat_ticks: u32,
    /// Whether to ask the others before a campaign: see [`Config::pre_vote`]. Default true.
    pub pre_vote: bool,
    /// The number of entries after which to make a snapshot. If the last one had more than 16 MiB, the next
    /// one waits until the log has grown by as much, but for at most 100 times as many entries. Default
    /// 10,000. A [`DurableMachine`](crate::DurableMachine) only syncs its files then.
    pub snapshot_every: u64,
    /// The time after which [`Host::write`](crate::Host::write) and the other requests give up. Default 10 s.
    pub timeout: Duration,
    /// Whether to assert that the data directory has lost nothing, so that a new cluster can start without
    /// all of its voters. If one did lose something, acknowledged writes can be lost. Default false.
    pub vouch: bool,
    /// Receives the log lines. The level `debug` has every step of every write. Default: none, but see
    /// [`HostBuilder::log`](crate::HostBuilder::log).
    pub log: Logger,
}

impl Options {
    /// Returns the default settings of the node `id`. Without other members it begins a cluster of its own.
    pub fn new(id: u64, data_dir: impl Into<PathBuf>) -> Options {
        Options {
            id,
            data_dir: data_dir.into(),
            cluster: "raft".to_owned(),
            listen: "127.0.0.1:0".to_owned(),
            tls: None,
            plain_text: false,
            advertise: None,
            service_addr: String::new(),
            members: BTreeMap::new(),
            join: false,
            tick: Duration::from_millis(100),
            election_ticks: 10,
            heartbeat_ticks: 1,
            pre_vote: true,
            snapshot_every: 10_000,
            timeout: Duration::from_secs(10),
            vouch: false,
            log: Logger::root(Discard, o!()),
        }
    }

    /// Sets the address on which to accept messages from other nodes.
    pub fn listen(self, addr: impl Into<String>) -> Options {
        Options { listen: addr.into(), ..self }
    }

    /// Begins a new cluster with these members and their addresses, of which this node is one. All of them
    /// must be started with the same list, and the first leader is elected once all of them run. If the data
    /// directory exists, only the addresses are used.
    ///
    /// **Use [`join`](Options::join) at all later starts.** Otherwise nodes that have lost their disks could
    /// bootstrap a second cluster.
    pub fn new_cluster<A: Into<String>>(self, members: impl IntoIterator<Item = (u64, A)>) -> Options {
        let members = members.into_iter().map(|(id, addr)| (id, addr.into())).collect();
        Options { members, join: false, ..self }
    }

    /// Joins a cluster that already exists, through these nodes. It begins to take part when its leader adds
    /// it: see [`Host::add_voter`](crate::Host::add_voter).
    pub fn join<A: Into<String>>(self, members: impl IntoIterator<Item = (u64, A)>) -> Options {
        Options { join: true, ..self.new_cluster(members) }
    }

    /// Checks that strangers can't control the node.
    fn check_access(&self) -> Result<(), StartError> {
        // An address that can't be resolved fails later, with a better message.
        let local =
            self.listen.to_socket_addrs().map_or(true, |mut all| all.all(|addr| addr.ip().is_loopback()));
        if self.tls.is_some() || self.plain_text || local {
            return Ok(());
        }
        Err(StartError::Options(format!(
            "everyone who can reach {} could control the node: give it certificates, or ask for plain text if you \
             trust the network",
            self.listen
        )))
    }

    /// Loads the certificates.
    pub(super) fn load_tls(&self) -> Result<Option<Tls>, StartError> {
        self.check_access()?;
        self.tls.as_ref().map(Tls::load).transpose().map_err(StartError::Options)
    }

    /// Returns the address to tell the other nodes.
    pub(super) fn advertised(&self, listener: &TcpListener) -> Result<String, StartError> {
        if let Some(addr) = self.advertise.as_ref().or(self.members.get(&self.id)) {
            return Ok(addr.clone());
        }
        let bound = listener.local_addr().map_err(|error| StartError::Listen(self.listen.clone(), error))?;
        if bound.ip().is_unspecified() {
            let why =
                "the node listens on all addresses, so `advertise` must say which one the others can use";
            return Err(StartError::Options(why.to_owned()));
        }
        Ok(bound.to_string())
    }

    pub(super) fn node(&self) -> Result<NodeId, StartError> {
        NodeId::new(self.id).ok_or_else(|| StartError::Options("a node id must be at least 1".to_owned()))
    }

    /// Opens the data directory, or creates it.
    ///
    /// # Errors
    /// Returns an error if the id is invalid, or if the directory can't be used. The message says what to do.
    pub fn open_disk(&self) -> Result<Disk, StartError> {
        self.open_directory(false)
    }

    /// Opens the data directory. If the node `heals`, damage in data that it doesn't need is no error.
    pub(super) fn open_directory(&self, heals: bool) -> Result<Disk, StartError> {
        let node = self.node()?;
        self.check_access()?;
        let founds = !self.join && !Disk::exists(&self.data_dir);
        if founds && !self.members.is_empty() && !self.members.contains_key(&self.id) {
            return Err(StartError::Options(format!(
                "a new cluster needs the same list of members on each of them, and node {node} is missing in its own: \
                 add it, or let the node join the others' cluster"
            )));
        }
        let mut voters = BTreeSet::from([node]);
        voters.extend(self.members.keys().filter_map(|id| NodeId::new(*id)));
        if self.join {
            voters.clear();
        }
        let options = disk::Options {
            bootstrap: ConfState::of_voters(voters),
            // Lets a follower that is slightly behind catch up without a snapshot, and still discards most of
            // the log.
            keep_entries: (self.snapshot_every / 2).min(1_000),
            ..disk::Options::default()
        };
        let identity = Identity { node, cluster: self.cluster.clone() };
        let open = if heals { Disk::open_healing } else { Disk::open };
        open(&self.data_dir, &identity, options).map_err(StartError::Disk)
    }

    pub(super) fn config(&self, node: NodeId) -> Config {
        // Allows for clocks that differ in speed by a tenth.
        let lease_drift_ticks = self.election_ticks.div_ceil(10);
        let retry = SNAPSHOT_RETRY.as_millis() / self.tick.as_millis().max(1);
        Config {
            election_ticks: self.election_ticks,
            heartbeat_ticks: self.heartbeat_ticks,
            pre_vote: self.pre_vote,
            lease_reads: lease_drift_ticks.saturating_add(1) < self.election_ticks,
            lease_drift_ticks,
            max_inflight_bytes: 16 << 20,
            max_uncommitted_bytes: 256 << 20,
            // The event loop handles other inputs between two batches.
            max_committed_bytes: 1 << 20,
            snapshot_retry_ticks: u32::try_from(retry).unwrap_or(u32::MAX).max(1),
            ..Config::new(node, RandomState::new().build_hasher().finish())
        }
    }
}
