//! Collects the settings of a node.

use std::fmt;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::sync::Arc;

use raft_driver::disk::Disk;
use raft_driver::driver::LeaderPolicy;
use tokio::net::TcpListener;

use super::options::Options;

/// Sets up a node with the state machine `M`. [`Host::builder`](crate::Host::builder) creates it.
///
/// [`Options`] has the addresses and the timing. All other settings are methods of this type, and apply to
/// every [group](crate::Host::group) of the node. [`Host`](crate::Host) has an example.
#[derive(Debug)]
#[must_use = "the node runs only after `start`"]
pub struct HostBuilder<M> {
    pub(super) options: Options,
    pub(super) settings: Settings,
    pub(super) disk: Option<Disk>,
    pub(super) listener: Option<TcpListener>,
    machine: PhantomData<fn(M)>,
}

/// The settings beyond [`Options`], which can't gain fields without breaking its users.
#[derive(Clone, Debug, Default)]
pub(super) struct Settings {
    pub(super) forwarding: bool,
    pub(super) replace_lost_leaders: bool,
    pub(super) leader_policy: Option<LeaderPolicy>,
    pub(super) detect_divergence: bool,
    pub(super) stop_on_drop: bool,
    pub(super) manage_groups: bool,
    pub(super) self_repair: bool,
    pub(super) verify_rate: Option<u64>,
    pub(super) is_restored_copy: bool,
    pub(super) copy_label: Option<String>,
    pub(super) on_repair_wait: Option<Callback>,
    /// The files that a repair sets aside with the log. `None` for a machine on disk that hasn't named them.
    pub(super) machine_files: Option<Vec<PathBuf>>,
    pub(super) assumed_command_version: u32,
    pub(super) trust_command_versions: bool,
    pub(super) upgrade_without_absent_members: bool,
    pub(super) manual_upgrades: bool,
    pub(super) remembered_clients: Option<u32>,
}

impl Settings {
    /// Returns whether a start replaces damaged files.
    pub(super) fn repairs(&self) -> bool {
        self.self_repair && self.machine_files.is_some()
    }
}

#[derive(Clone)]
pub(super) struct Callback(pub(super) Arc<dyn Fn(&str) + Send + Sync>);

/// Only the start calls the function, so no handle can see what a panic in it has left.
impl std::panic::RefUnwindSafe for Callback {}
impl std::panic::UnwindSafe for Callback {}

impl fmt::Debug for Callback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Callback")
    }
}

impl<M> HostBuilder<M> {
    pub(super) fn new(options: Options) -> HostBuilder<M> {
        HostBuilder {
            options,
            settings: Settings::default(),
            disk: None,
            listener: None,
            machine: PhantomData,
        }
    }

    /// Accepts writes and membership changes on followers too. Default false: a follower returns an error
    /// that names the leader.
    ///
    /// A follower sends these requests to the leader through the nodes' own connections. It responds to a
    /// write once it has applied the command itself, so a read on the same node shows the write.
    pub fn forwarding(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.forwarding = enabled;
        self
    }

    /// Elects another leader within a few ticks after the leader's process has ended, instead of after an
    /// election timeout. Enable this on all nodes. Default false.
    ///
    /// This needs [`Options::pre_vote`]. After a lease read, the followers still keep their leader for an
    /// election timeout. A working leader is also replaced if its connections to a majority break together,
    /// and aren't back after a tick or two.
    pub fn replace_lost_leaders(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.replace_lost_leaders = enabled;
        self
    }

    /// Moves leadership away from a slow, full or unreadable disk and from a stuck state machine, and to the
    /// node that you prefer. Set a policy on all nodes. By default, a leader gives way only if its disk is
    /// full, or if a write takes longer than an election timeout.
    pub fn leader_policy(mut self, policy: LeaderPolicy) -> HostBuilder<M> {
        self.settings.leader_policy = Some(policy);
        self
    }

    /// Stops the node if its data differs from its cluster's. Enable this on all nodes. Default false: only
    /// some differences between logs are noticed.
    ///
    /// The node compares the history of its log with each leader's, which reveals disks that were restored
    /// from copies. It also compares its [digest](crate::StateMachine::digest), if the state machine offers
    /// one. A node that differs keeps its files and refuses to start with them, and
    /// [`Host::ended`](crate::Host::ended) returns the reason. Each election adds one entry to the log.
    pub fn detect_divergence(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.detect_divergence = enabled;
        self
    }

    /// Lets a node with damaged or missing files [repair](crate::repair) itself. Default false: the start
    /// fails.
    ///
    /// [`start`](HostBuilder::start) then waits until each group has a healthy majority without this node,
    /// however long that takes; drop the future to give up. It moves the files to `set-aside-N` in the data
    /// directory, and the node catches up under its own id. A node without peers returns the error instead.
    /// No files are deleted, so after [three repairs](crate::repair::MAX_SET_ASIDE) you must remove some.
    ///
    /// A running node that can't heal its damage ends: see [`Host::needs_repair`](crate::Host::needs_repair).
    /// A machine on disk is repaired only if you use [`start_on_disk`](HostBuilder::start_on_disk).
    pub fn self_repair(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.self_repair = enabled;
        self
    }

    /// Sets the rate at which a node with [`self_repair`](HostBuilder::self_repair) verifies its log and its
    /// snapshots in the background. It pauses for 10 s after each pass. Default 4 MiB per second.
    ///
    /// The node replaces damaged files from its own state. With a rate of zero, it heals only the damage that
    /// its start or a read finds.
    pub fn verify_rate(mut self, bytes_per_second: u64) -> HostBuilder<M> {
        self.settings.verify_rate = Some(bytes_per_second);
        self
    }

    /// Declares that the data directory was restored from a copy, and so may lack votes and acknowledged
    /// writes. The node [treats it as damaged](HostBuilder::self_repair), and has no say until it has caught
    /// up. The declaration is stored, so it also holds if the node restarts before that.
    ///
    /// Without a label, each start with this setting replaces the files. With one, only the first does, so
    /// the setting can stay. **Use a new label for each restore.** If most nodes were restored, they all
    /// wait: [recover](crate::backup::Recovery) a new cluster from their directories.
    ///
    /// Start a new or recovered cluster without this setting, because it has no majority to wait for.
    pub fn restored_copy(mut self, label: Option<&str>) -> HostBuilder<M> {
        (self.settings.is_restored_copy, self.settings.copy_label) = (true, label.map(str::to_owned));
        self
    }

    /// Calls `report` with the reason and the way out when the start begins to wait for a
    /// [repair](HostBuilder::self_repair), when the reason changes, and once a minute. It must not block.
    pub fn on_repair_wait(mut self, report: impl Fn(&str) + Send + Sync + 'static) -> HostBuilder<M> {
        self.settings.on_repair_wait = Some(Callback(Arc::new(report)));
        self
    }

    /// Lets the first group govern the [other groups](crate::Host::group). Enable this on all nodes. Default
    /// false.
    ///
    /// - A new group holds its first election only after the first group has recorded it. So no group is
    ///   bootstrapped twice, whatever voters a node with a lost disk passes. That needs a majority, and a
    ///   leader that is later than version 0.1.0. [`self_repair`](HostBuilder::self_repair) implies it.
    /// - A node that you [remove](crate::Host::remove) from the first group or replace there leaves all
    ///   other groups before, unless you force the change.
    pub fn manage_groups(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.manage_groups = enabled;
        self
    }

    /// Stops the node when the last handle to it or to one of its groups is dropped. Default false: the node
    /// keeps running, with its threads and files, until the process ends.
    ///
    /// Use this in tests. The node stops in the background, so call [`Host::stop`](crate::Host::stop) if you
    /// need its port or its data directory again.
    pub fn stop_on_drop(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.stop_on_drop = enabled;
        self
    }

    /// Assumes that a member knows this [version of commands](crate::StateMachine::COMMAND_VERSION) until it
    /// connects and reports its own. Default 1, so a member that is down can delay all new commands.
    ///
    /// Set this to the version of the oldest release that you support in a mixed cluster. A member with an
    /// even older release stops at the first command that it doesn't know.
    pub fn assume_command_version(mut self, version: u32) -> HostBuilder<M> {
        self.settings.assumed_command_version = version;
        self
    }

    /// Lets the [version of commands](crate::StateMachine::COMMAND_VERSION) rise without the members that
    /// have never connected to a leader. Default off. Members that have run before still count while they are
    /// down.
    ///
    /// Use this with [`Options::vouch`](crate::Options::vouch). If such a member starts later, it needs a
    /// release that knows the cluster's commands.
    pub fn upgrade_without_absent_members(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.upgrade_without_absent_members = enabled;
        self
    }

    /// Sends the log lines to this logger, such as one from [`logging`](crate::logging). Default:
    /// [`Options::log`] if you have set it, or else warnings and errors on standard error.
    pub fn log(mut self, log: slog::Logger) -> HostBuilder<M> {
        self.options.log = log;
        self
    }

    /// Skips the leader's [`check`](crate::StateMachine::check) of a forwarded command if the follower
    /// announces no later version of commands. That saves two thread switches for each batch, and is safe if
    /// you raise the version with each new command. Default false: the leader skips that check only while its
    /// state machine has been busy for four ticks.
    pub fn trust_command_versions(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.trust_command_versions = enabled;
        self
    }

    /// Makes every upgrade wait for [`Host::confirm_upgrade`](crate::Host::confirm_upgrade). Enable this on
    /// all nodes. Default false: new commands are enabled as soon as the last member is upgraded.
    pub fn manual_upgrades(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.manual_upgrades = enabled;
        self
    }

    /// Sets the number of clients of [`Host::write_once`](crate::Host::write_once) that each group remembers,
    /// with 32 MiB of outputs for every 65,536. Default 65,536; values are clamped to between 1 and 2²⁴.
    ///
    /// With one client for each request, choose the requests per second times the seconds for which they may
    /// be repeated. The number travels with each write, and a group keeps the largest that it has applied. So
    /// nodes with different settings agree, and the table never shrinks.
    pub fn remembered_clients(mut self, clients: u32) -> HostBuilder<M> {
        self.settings.remembered_clients = Some(clients);
        self
    }

    /// Uses a data directory that you have opened with [`Options::open_disk`].
    pub fn disk(mut self, disk: Disk) -> HostBuilder<M> {
        self.disk = Some(disk);
        self
    }

    /// Uses a listener that you have bound to [`Options::listen`](Options#structfield.listen). Copies of it
    /// that you keep still work after the node has stopped.
    pub fn listener(mut self, listener: TcpListener) -> HostBuilder<M> {
        self.listener = Some(listener);
        self
    }
}
