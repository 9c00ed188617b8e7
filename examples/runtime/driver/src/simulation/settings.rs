//! The size and the settings of a simulated cluster.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use fastrand::Rng;
use raft_disk as disk;
use raft_proto::NodeId;
use raft_sim::choices::Choices;
use raft_sim::hash::mix;
use slog::{Discard, Logger, o};

use super::place::Place;
use crate::node::settings::{NodeSettings, Tuning};
use crate::parts::leadership::LeaderPolicy;

/// The time between two ticks. All times are in simulated microseconds.
pub(super) const TICK: u64 = 50_000;
pub(super) const SECOND: u64 = 1_000_000;
pub(super) const ELECTION_TICKS: u64 = 10;

/// The longest time that a disk write or a task of the applier takes without a fault.
pub(super) const QUICK: u64 = 2_000;

/// A defence against bad machines, which a simulation can run [without](super::Simulation::without).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Remedy {
    /// A node that can't use its files sets them aside, and catches up.
    Repair,
    /// A running node verifies its files, and replaces damaged ones.
    Healing,
    /// The operator declares a restored copy.
    Declaration,
    /// Nodes compare their logs and their digests.
    DivergenceDetection,
    /// Leadership moves to a better node.
    LeaderPolicy,
    /// A node's health depends on its progress. Without this, each running node counts as healthy.
    Health,
    /// Nodes check the identities of their peers.
    Handshake,
}

/// The caller's choices.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) groups: usize,
    pub(super) bad_machines: bool,
    /// A bit for each remedy that is turned off.
    pub(super) disabled: u32,
}

/// The release and the settings with which one node starts.
#[derive(Clone, Copy)]
pub(crate) struct Program {
    pub(crate) detects_divergence: bool,
    pub(crate) policy: Option<LeaderPolicy>,
    pub(crate) commits_on_followers: bool,
}

/// The settings that all nodes of a run share.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) setup: Setup,
    /// The seed of all decisions that the input doesn't make, such as the delay of each message.
    pub(super) seed: u64,
    /// The number of voters at first.
    pub(super) voters: usize,
    /// The number of nodes, including those that may join.
    pub(super) nodes: usize,
    /// The node that should lead.
    pub(super) preferred: Option<NodeId>,
    pub(super) tick: u64,
    pub(super) snapshot_every: u64,
    /// The number of entries before a snapshot that stay in the log.
    keep_entries: u64,
    /// Whether reads of the first group can use leases. All other groups fall asleep when they are idle.
    pub(super) leases: bool,
    /// The number of starts out of four at which a node gets `commit_on_followers`.
    pub(super) follower_commits: u8,
    /// The size of the first chunk of a snapshot.
    pub(super) first_chunk: usize,
    max_committed_bytes: u64,
    max_uncommitted_bytes: u64,
}

impl Settings {
    pub(super) fn choose(setup: Setup, choices: &mut Choices<'_>) -> Settings {
        let seed = choices.below(1 << 16) as u64;
        let (voters, nodes) = choices.pick([(3, 3), (3, 4), (3, 5), (1, 3), (2, 4), (5, 5)]);
        Settings {
            setup,
            seed,
            voters: voters.max(setup.min_voters()),
            nodes,
            tick: TICK,
            snapshot_every: choices.pick([10, 3, 30, 1_000]),
            keep_entries: choices.pick([0, 5]),
            leases: choices.flag(),
            follower_commits: [0, 0, 3, 4][seed as usize % 4],
            first_chunk: if seed % 5 < 2 { 200 } else { 64 << 10 },
            max_committed_bytes: choices.pick([1 << 20, 64]),
            max_uncommitted_bytes: choices.pick([256 << 20, 256 << 20, 256]),
            preferred: setup.bad_machines.then(|| choices.pick([0, 2])).and_then(NodeId::new),
        }
    }

    pub(super) fn has(&self, remedy: Remedy) -> bool {
        self.setup.disabled & (1 << remedy as u32) == 0
    }

    pub(super) fn program(&self, id: NodeId) -> Program {
        let policy = LeaderPolicy::new().priority(i32::from(self.preferred == Some(id)));
        // The script's transfers must not suspend the preference for the rest of the run.
        let policy = policy.respect_transfer_for(Duration::from_secs(5));
        Program {
            detects_divergence: self.has(Remedy::DivergenceDetection),
            policy: self.has(Remedy::LeaderPolicy).then_some(policy),
            commits_on_followers: false,
        }
    }

    /// Draws `commit_on_followers` for a start at this time. It has a generator of its own, so the setting
    /// changes no other choice.
    pub(super) fn draw_commit_on_followers(&self, id: NodeId, now: u64) -> bool {
        Rng::with_seed(mix(mix(self.seed, id.get()), now)).u8(..4) < self.follower_commits
    }

    /// Returns the ids of all nodes, which count from 1.
    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> + Clone + use<> {
        (1..=self.nodes as u64).filter_map(NodeId::new)
    }

    pub(super) fn peers(&self, id: NodeId) -> impl Iterator<Item = NodeId> + use<> {
        self.ids().filter(move |peer| *peer != id)
    }

    /// Returns the initial voters of each group.
    pub(super) fn voters(&self) -> Vec<NodeId> {
        self.ids().take(self.voters).collect()
    }

    pub(super) fn groups(&self) -> Range<usize> {
        0..self.setup.groups
    }

    pub(super) fn places(&self, id: NodeId) -> impl Iterator<Item = Place> + use<> {
        self.groups().map(move |group| Place { id, group })
    }

    /// A tiny limit on the log would be the bottleneck instead of the machine.
    pub(super) fn ends_with_overload(&self) -> bool {
        self.seed.is_multiple_of(3) && self.max_uncommitted_bytes > 1 << 20 && self.log_ceiling() > 1 << 20
    }

    fn log_ceiling(&self) -> u64 {
        if self.seed % 11 == 5 { 8_000 } else { u64::MAX }
    }

    pub(super) fn max_datagram(&self) -> usize {
        if self.seed % 7 == 3 { 2 << 10 } else { 1 << 20 }
    }

    /// Returns the limits of a log. Some are so small that it has many files, and reads entries from them.
    fn disk(&self) -> disk::Options {
        let mut rng = Rng::with_seed(self.seed);
        let is_small = self.setup.bad_machines || rng.u8(..4) == 0;
        disk::Options {
            keep_entries: self.keep_entries,
            cache_bytes: if is_small && rng.bool() { 200 } else { 1 << 20 },
            log_file_bytes: if is_small { rng.u64(2_000..8_000) } else { 32_000 },
            ..disk::Options::default()
        }
    }

    /// Returns the settings that users get, with limits that a short run reaches.
    pub(super) fn of_node(
        &self,
        id: NodeId,
        dir: PathBuf,
        members: &[NodeId],
        program: Program,
        commands: u32,
    ) -> NodeSettings {
        let mut node = NodeSettings::new(id.get(), dir, members.iter().map(|id| (id.get(), address(*id))));
        (node.tick, node.election_ticks) = (Duration::from_micros(self.tick), ELECTION_TICKS as u32);
        (node.snapshot_every, node.log) = (self.snapshot_every, Logger::root(Discard, o!()));
        node.max_datagram_bytes = self.max_datagram();
        node.leader_policy = program.policy.unwrap_or(node.leader_policy);
        node.commit_on_followers = program.commits_on_followers;
        node.tuning = Tuning {
            detects_divergence: program.detects_divergence,
            repairs: self.has(Remedy::Repair),
            disk: Some(self.disk()),
            log_ceiling: Some(self.log_ceiling()),
            command_cost: Some(Duration::ZERO),
            leases: self.leases,
            max_committed_bytes: self.max_committed_bytes,
            max_uncommitted_bytes: self.max_uncommitted_bytes,
            first_chunk: self.first_chunk,
            verify_pause: node.tuning.verify_pause / if self.setup.bad_machines { 5 } else { 1 },
            max_commands: commands,
            has_policy: program.policy.is_some(),
            heals: self.has(Remedy::Healing),
            checks_peers: self.has(Remedy::Handshake),
        };
        node
    }
}

impl Setup {
    /// Returns the number of voters that the operator keeps. It takes three to survive one bad machine.
    pub(super) fn min_voters(&self) -> usize {
        if self.bad_machines { 3 } else { 1 }
    }
}

pub(super) fn address(id: NodeId) -> String {
    format!("node-{id}:1")
}
