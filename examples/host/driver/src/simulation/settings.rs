//! The size and the settings of a simulated cluster.

use raft_core::{Config, MemoryStorage};
use raft_proto::NodeId;
use raft_sim::choices::Choices;

use crate::address_book::Uid;
use crate::driver::DriverOptions;

/// The time between two ticks. All times are in simulated microseconds.
pub(super) const TICK: u64 = 50_000;

/// The settings that all nodes of a run share.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    /// The seed of all decisions that the input doesn't make, such as the delay of each message.
    pub(super) seed: u64,
    /// The number of voters at first.
    voters: usize,
    /// The number of nodes, including those that may join.
    pub(super) nodes: usize,
    snapshot_every: u64,
    /// The number of entries before a snapshot that stay in the log.
    pub(super) keep_entries: u64,
    /// Whether reads can use leases. Otherwise an idle group falls asleep.
    leases: bool,
    max_committed_bytes: u64,
    max_uncommitted_bytes: u64,
}

impl Settings {
    pub(super) fn choose(choices: &mut Choices<'_>) -> Settings {
        let seed = choices.below(1 << 16) as u64;
        let (voters, nodes) = choices.pick([(3, 3), (3, 4), (3, 5), (1, 3), (2, 4), (5, 5)]);
        Settings {
            seed,
            voters,
            nodes,
            snapshot_every: choices.pick([10, 3, 30, 1_000]),
            keep_entries: choices.pick([0, 5]),
            leases: choices.flag(),
            max_committed_bytes: choices.pick([1 << 20, 64]),
            max_uncommitted_bytes: choices.pick([256 << 20, 256 << 20, 256]),
        }
    }

    /// Returns the ids of all nodes, which count from 1.
    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> + Clone + use<> {
        (1..=self.nodes as u64).filter_map(NodeId::new)
    }

    /// Returns the log with which a node begins.
    pub(super) fn empty_log(&self, id: NodeId) -> MemoryStorage {
        if id.get() > self.voters as u64 {
            return MemoryStorage::joining();
        }
        MemoryStorage::new_cluster(self.ids().take(self.voters))
    }

    /// Returns the options for a start of a node.
    pub(super) fn options(&self, id: NodeId, seed: u64) -> DriverOptions {
        let config = Config {
            lease_reads: self.leases,
            lease_drift_ticks: 1,
            max_committed_bytes: self.max_committed_bytes,
            max_uncommitted_bytes: self.max_uncommitted_bytes,
            // As in a host, the end of each transfer is reported, so this never expires.
            snapshot_retry_ticks: 1 << 20,
            ..Config::new(id, seed)
        };
        DriverOptions { snapshot_every: self.snapshot_every, ..DriverOptions::new(config, data_dir(id)) }
    }
}

/// Returns the identity of a node's data directory.
pub(super) fn data_dir(id: NodeId) -> Uid {
    Uid(id.get())
}
