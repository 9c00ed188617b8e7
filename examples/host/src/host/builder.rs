//! Collects the settings of a node.

use std::marker::PhantomData;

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
    pub(super) assumed_command_version: u32,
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
