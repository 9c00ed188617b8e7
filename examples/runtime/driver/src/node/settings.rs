//! The settings of a node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use raft_core::Config;
use raft_disk::internal::{Marks, new_uid};
use raft_disk::{self as disk, Disk, GroupId, Uid};
use raft_proto::NodeId;
use slog::{Level, Logger, o};

use super::error::StartError;
use crate::handshake::Identity;
use crate::logging;
use crate::parts::leadership::LeaderPolicy;
use crate::protocol::report::PROTOCOL;

/// The time after which a leader resends a snapshot if it knows nothing about the transfer. The end of each
/// transfer is reported, so this only covers a lost report.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(600);

const MAX_DATAGRAM: usize = 1 << 20;
/// The bytes of a datagram that are kept free for its headers.
const HEADERS: usize = 1 << 10;

/// The settings of a [`Node`](super::Node), and those that raft-host's `Settings` shares with it. They stay the
/// same at every start, and apply to every group. The protections need no setting.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// The node's id, at least 1. It must differ from those of all other nodes, former ones included.
    pub id: u64,
    /// The data directory. It is created if it doesn't exist.
    pub data_dir: PathBuf,
    /// A name that all nodes of the cluster share. Nodes with another name are refused. Default `raft`.
    pub cluster: String,
    /// The addresses of the members as `HOST:PORT`, which only the transport interprets. A node that joins
    /// needs its own and that of one running member, and learns the others.
    pub members: BTreeMap<u64, String>,
    /// The length of a tick. Default 100 ms.
    pub tick: Duration,
    /// The shortest election timeout, in ticks. Default 10. If clients use lease reads, leave a node stopped
    /// for its old timeout before you start it with a shorter one.
    pub election_ticks: u32,
    /// The time between two heartbeats, in ticks. Default 1.
    pub heartbeat_ticks: u32,
    /// The number of entries after which to take a snapshot. If the last one had more than 16 MiB, the next
    /// one waits until the log has grown by as much, but for at most 100 times as many entries. Default
    /// 10,000. A `DurableMachine` syncs instead. Its leader then keeps the entries that a stopped member has
    /// missed, within the log's budget, if this value is above 1,000.
    pub snapshot_every: u64,
    /// The time after which a request, such as a write, gives up. Default 10 s. `Duration::MAX` sets no
    /// limit.
    pub timeout: Duration,
    /// The most writes of this node's clients that are in flight at once, in all groups together. Further
    /// writes wait, and fail with `Overloaded` by the usual rules. Urgent writes pass. Default: none, so the
    /// node relies on its estimates alone. The start refuses zero.
    ///
    /// [The manual](super#limiting-the-writes-in-flight) says when to set this, and how to find the value.
    pub max_writes_in_flight: Option<usize>,
    /// Whether a follower commits a write as soon as its own disk completes a quorum. With three voters, a
    /// write through a follower then takes one round trip instead of two. Default false.
    ///
    /// **Reads then wait for the writes in flight, and stop while no quorum can write.** Lease reads suspend
    /// the gain. A follower gains only if its leader has the setting too, but nodes may differ: see
    /// "Writes in one round trip" in `raft_core::guide::network`.
    pub commit_on_followers: bool,
    /// Receives the log lines: see [`logging`]. The level `debug` has every step of every write. Default:
    /// warnings and errors on standard error.
    pub log: Logger,
    /// Which node should lead. By default, any healthy one may.
    pub leader_policy: LeaderPolicy,
    /// The bytes per second at which the node verifies its files, with a pause of 10 s after each pass. With
    /// zero, it heals only the damage that its start or a read finds. Default 4 MiB.
    pub verify_rate: u64,
    /// The bytes that the node's files may take, for a limit that the volume doesn't report, such as a quota.
    /// The node keeps its log short enough and warns as on a volume of this size, but refuses no write
    /// because of it. **Without this, a quota can stop all writes until you raise it.** At least 1 MiB.
    /// Default: none.
    pub max_disk_bytes: Option<u64>,
    /// Declares that the data directory was restored from a copy, and so may lack votes and acknowledged
    /// writes. The first start with this label treats the files as damaged. **Use a new label for each
    /// restore.** Default: none.
    pub restored_copy: Option<String>,
    /// The length of the longest [`Datagram`](super::Datagram) that your transport carries, in bytes. Only a
    /// single command that doesn't fit, with 1 KiB for its headers, or a long list of groups makes a longer
    /// one. From 2 KiB to the default of 1 MiB; a higher value has no effect. On a `Host`, it limits only the
    /// messages with entries.
    pub max_datagram_bytes: usize,
    /// The address at which the other nodes reach this one. Default: its address in `members`, or else the
    /// one on which a `Host` listens.
    pub advertise: Option<String>,
    /// The address at which clients reach this node. The other nodes learn it, and refuse it as the address
    /// of a member. `Host::service_addr` returns it. Default: none.
    pub service_addr: String,
    /// Whether a single voter waits two seconds at its first start, so that the members of a cluster that it
    /// has lost can stop it. By default it does, unless it has no address, or a `Host` has the port 0 or a
    /// `listener` on loopback, as in a test.
    pub await_former_peers: Option<bool>,
    /// Whether to ask the others before a campaign: see [`raft_core::Config::pre_vote`]. Default true.
    pub pre_vote: bool,
    /// Whether to assert that this node's [bootstrap](NodeSettings::bootstrap) didn't replace a lost disk, so
    /// that a new cluster can start without all of its voters. Otherwise acknowledged writes can be lost. It
    /// has no effect on a group that the node has joined, as it does after a lost disk. Default false.
    pub vouch: bool,
    /// Assumes that a member knows this [version of commands](crate::StateMachine::COMMAND_VERSION) until it
    /// connects and reports its own. Default 1, so a member that is down can delay all new commands.
    ///
    /// Set this to the version of the oldest release that you support in a mixed cluster. A member with an
    /// even older release stops at the first command that it doesn't know.
    pub assumed_command_version: u32,
    /// Lets the [version of commands](crate::StateMachine::COMMAND_VERSION) rise without the members that
    /// have never connected to a leader. Default off. Members that have run before still count while they are
    /// down.
    ///
    /// Use this with [`vouch`](NodeSettings::vouch). If such a member starts later, it needs a
    /// release that knows the cluster's commands.
    pub upgrade_without_absent_members: bool,
    /// Skips the leader's [`check`](crate::StateMachine::check) of a forwarded command if the follower
    /// announces no later version of commands. That saves two thread switches for each batch, and is safe if
    /// you raise the version with each new command. Default false: the leader skips that check only while its
    /// state machine has been busy for four ticks.
    pub trust_command_versions: bool,
    /// Makes every upgrade wait for [its confirmation](super::Request::confirm_upgrade). Enable this on
    /// all nodes. Default false: new commands are enabled as soon as the last member is upgraded.
    pub manual_upgrades: bool,
    /// Whether each start treats the files as a restored copy, which `Host` offers beside a label.
    #[doc(hidden)]
    pub is_unlabelled_copy: bool,
    /// The files that a repair sets aside with the log. `None` for a machine on disk that hasn't named them.
    /// The start sets this.
    #[doc(hidden)]
    pub machine_files: Option<Vec<PathBuf>>,
    pub(crate) tuning: Tuning,
    #[cfg(feature = "simulation")]
    pub(super) memory: Option<disk::MemoryDisk>,
}

/// The constants that the simulation varies: to reach limits in a short run, or to show what a remedy
/// prevents.
#[derive(Clone, Debug)]
pub(crate) struct Tuning {
    pub(crate) disk: Option<disk::Options>,
    /// The ceiling of the log in bytes, whatever the volume.
    pub(crate) log_ceiling: Option<u64>,
    /// The time of each command, whatever the clock says. Syncs then take none.
    pub(crate) command_cost: Option<Duration>,
    pub(crate) leases: bool,
    pub(crate) max_committed_bytes: u64,
    pub(crate) max_uncommitted_bytes: u64,
    /// The size of a snapshot's first chunk, in bytes.
    pub(crate) first_chunk: usize,
    /// The pause between two passes of verification.
    pub(crate) verify_pause: Duration,
    pub(crate) max_commands: u32,
    pub(crate) has_policy: bool,
    pub(crate) heals: bool,
    pub(crate) repairs: bool,
    pub(crate) detects_divergence: bool,
    pub(crate) checks_peers: bool,
}

impl NodeSettings {
    /// Returns the default settings of the node `id`. `members` has the ids and addresses of the nodes, this
    /// one included.
    pub fn new<A: Into<String>>(
        id: u64,
        data_dir: impl Into<PathBuf>,
        members: impl IntoIterator<Item = (u64, A)>,
    ) -> NodeSettings {
        NodeSettings {
            id,
            data_dir: data_dir.into(),
            cluster: "raft".to_owned(),
            members: members.into_iter().map(|(id, addr)| (id, addr.into())).collect(),
            tick: Duration::from_millis(100),
            election_ticks: 10,
            heartbeat_ticks: 1,
            snapshot_every: 10_000,
            timeout: Duration::from_secs(10),
            max_writes_in_flight: None,
            commit_on_followers: false,
            log: logging::stderr(Level::Warning).new(o!("node" => id)),
            leader_policy: LeaderPolicy::new(),
            verify_rate: 4 << 20,
            max_disk_bytes: None,
            restored_copy: None,
            max_datagram_bytes: MAX_DATAGRAM,
            advertise: None,
            service_addr: String::new(),
            pre_vote: true,
            await_former_peers: None,
            vouch: false,
            assumed_command_version: 1,
            upgrade_without_absent_members: false,
            trust_command_versions: false,
            manual_upgrades: false,
            is_unlabelled_copy: false,
            machine_files: None,
            tuning: Tuning {
                disk: None,
                log_ceiling: None,
                command_cost: None,
                leases: true,
                // The node handles other inputs between two batches.
                max_committed_bytes: 1 << 20,
                max_uncommitted_bytes: 256 << 20,
                first_chunk: 64 << 10,
                verify_pause: Duration::from_secs(10),
                max_commands: u32::MAX,
                has_policy: true,
                heals: true,
                repairs: true,
                detects_divergence: true,
                checks_peers: true,
            },
            #[cfg(feature = "simulation")]
            memory: None,
        }
    }

    /// Makes the node [deterministic](super#testing-your-loop): it keeps its files on this disk instead of in
    /// `data_dir`, draws its random numbers from the disk's seed, and reads no clock. Requires the feature
    /// `simulation`. **Use this only in tests**, because nothing is durable.
    #[cfg(feature = "simulation")]
    #[must_use]
    pub fn in_memory(mut self, disk: disk::MemoryDisk) -> NodeSettings {
        (self.tuning.command_cost, self.tuning.heals) = (Some(Duration::ZERO), false);
        NodeSettings { memory: Some(disk), ..self }
    }

    pub(super) fn new_uid(&self) -> Uid {
        #[cfg(feature = "simulation")]
        if let Some(memory) = &self.memory {
            return memory.new_uid(self.id);
        }
        new_uid()
    }

    pub(super) fn marks(&self) -> Marks {
        #[cfg(feature = "simulation")]
        if let Some((memory, node)) = self.memory.as_ref().zip(NodeId::new(self.id)) {
            return memory.marks(node);
        }
        Marks::of(&self.data_dir)
    }

    fn open_files(&self, identity: &disk::Identity, options: disk::Options) -> Result<Disk, disk::DiskError> {
        #[cfg(feature = "simulation")]
        if let Some(memory) = &self.memory {
            return memory.open(identity, &options);
        }
        let open = if self.tuning.heals { Disk::open_healing } else { Disk::open };
        open(&self.data_dir, identity, options)
    }

    /// Opens the data directory, or creates an empty one. Damage in data that the node doesn't need is no
    /// error.
    #[doc(hidden)]
    pub fn open_disk(&self) -> Result<Disk, StartError> {
        let identity = disk::Identity { node: self.node()?, cluster: self.cluster.clone() };
        // Lets a follower that is slightly behind catch up without a snapshot, and still discards most of the
        // log.
        let keep_entries = (self.snapshot_every / 2).min(1_000);
        let options =
            self.tuning.disk.clone().unwrap_or(disk::Options { keep_entries, ..Default::default() });
        let mut disk = self.open_files(&identity, options).map_err(StartError::Disk)?;
        disk.writer.allow_keeping_fewer();
        Ok(disk)
    }

    /// Returns whether the settings ask to compact the log even though a member that is down needs it.
    pub(super) fn wants_short_log(&self) -> bool {
        self.snapshot_every <= 1_000
    }

    /// Returns the other members.
    #[doc(hidden)]
    pub fn peers(&self) -> BTreeMap<NodeId, String> {
        let others = self.members.iter().filter(|(id, _)| **id != self.id);
        others.filter_map(|(id, addr)| Some((NodeId::new(*id)?, addr.clone()))).collect()
    }

    pub(super) fn check(&self) -> Result<(), StartError> {
        let refuse = |why: &str| Err(StartError::Options(why.to_owned()));
        if self.tick.is_zero() {
            return refuse("a tick must be longer than zero: the default is 100 ms");
        }
        if let Some(bytes) = self.max_disk_bytes.filter(|bytes| *bytes < 1 << 20) {
            return refuse(&format!(
                "`max_disk_bytes` is {bytes}, but must be at least 1 MiB: give it in bytes"
            ));
        }
        if self.max_datagram_bytes < 2 * HEADERS {
            return refuse("`max_datagram_bytes` must be at least 2048: use a transport for longer messages");
        }
        if self.max_writes_in_flight == Some(0) {
            return refuse(
                "`max_writes_in_flight` is 0, which would admit no write: use at least 1, or `None`",
            );
        }
        Ok(())
    }

    /// Returns how many bytes of commands or of a snapshot fit into a datagram.
    pub(super) fn max_payload(&self) -> usize {
        self.max_datagram_bytes.min(MAX_DATAGRAM) - HEADERS
    }

    /// Returns whether a start replaces damaged files.
    pub(super) fn repairs(&self) -> bool {
        self.tuning.repairs && self.machine_files.is_some()
    }

    pub(super) fn node(&self) -> Result<NodeId, StartError> {
        NodeId::new(self.id).ok_or_else(|| StartError::Options("a node id must be at least 1".to_owned()))
    }

    pub(super) fn election_timeout(&self) -> Duration {
        self.tick.saturating_mul(self.election_ticks)
    }

    /// Returns the identity of a new process, which doesn't know its cluster yet.
    pub(super) fn identity(&self, directory: Uid, commands: u32) -> Result<Identity, StartError> {
        let id = self.node()?;
        let Some(addr) = self.advertise.as_ref().or(self.members.get(&self.id)) else {
            return Err(StartError::Options(format!("node {id} has no address: add it to the members")));
        };
        Ok(Identity {
            cluster: self.cluster.clone(),
            cluster_uid: None,
            founding: false,
            your_directory: None,
            your_stamp: None,
            is_starting: true,
            id,
            directory,
            process: self.new_uid(),
            addr: addr.clone(),
            service_addr: self.service_addr.clone(),
            commands: commands.min(self.tuning.max_commands),
            silence_ms: 0,
            uptime_ms: 0,
            initial_voters: Vec::new(),
            reads_codes: true,
            protocol: PROTOCOL,
        })
    }

    pub(super) fn config(&self, node: NodeId, group: GroupId) -> Config {
        // Allows for clocks that differ in speed by a tenth.
        let lease_drift_ticks = self.election_ticks.div_ceil(10);
        let retry = SNAPSHOT_RETRY.as_millis() / self.tick.as_millis().max(1);
        let is_first = group == GroupId::FIRST;
        Config {
            election_ticks: self.election_ticks,
            // Further groups notice the end of a process without heartbeats.
            heartbeat_ticks: self.heartbeat_ticks.max(if is_first { 0 } else { self.election_ticks / 4 }),
            pre_vote: self.pre_vote,
            // A lease relies on a clock that doesn't stop.
            lease_reads: is_first
                && self.tuning.leases
                && lease_drift_ticks.saturating_add(1) < self.election_ticks,
            lease_drift_ticks,
            max_message_bytes: self.max_payload() as u64,
            max_inflight_bytes: 16 << 20,
            max_uncommitted_bytes: self.tuning.max_uncommitted_bytes,
            max_committed_bytes: self.tuning.max_committed_bytes,
            snapshot_retry_ticks: u32::try_from(retry).unwrap_or(u32::MAX).max(1),
            ..Config::new(node, self.new_uid().0)
        }
    }
}
