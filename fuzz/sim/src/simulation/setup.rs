//! Draws the cluster and the plan of a run from its seed.

use fastrand::Rng;
use raft_core::{ConfState, Config, Index, LogPosition, NodeId, Term};

use super::fault::Fault;
use super::report::Options;
use super::world::World;
use crate::cluster::{LogRecord, Node, NodeOptions};
use crate::machine::Machine;
use crate::members::Members;
use crate::oracle::Oracle;
use crate::parts::{CLIENTS, Parts};
use crate::random::AnyIndex;
use crate::store::Store;
use crate::violation::Check;

/// The number of nodes in a cluster whose membership changes. Some of them aren't members at first.
const NODES: u64 = 7;

/// One in this many clusters has more voters, because the core may count the votes of large clusters
/// differently.
const LARGE_ONE_IN: u32 = 50;

/// The largest number of voters.
const LARGE: u64 = 12;

/// The moment at which the faults of a run end, and the checks of liveness begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// When the time is up.
    OnTime,
    /// When the first entry has reached a follower.
    AfterFirstEntry,
    /// When the first write is applied.
    AfterFirstWrite,
    /// During the first membership change from this time on.
    InChange { from: u64 },
}

/// The plan of a run. Times are in simulated microseconds. Pairs are ranges.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) faults: Vec<Fault>,
    /// Whether the membership changes and leadership is transferred.
    pub(super) changes: bool,
    /// If set, the operator makes many changes, mostly as the guide advises, and removes a voter whenever
    /// there are more than this.
    pub(super) wanted_voters: Option<u32>,
    /// Whether the nodes cancel some committed changes.
    pub(super) cancels: bool,
    /// Whether most faults are lost disks.
    pub(super) loses_disks: bool,
    /// The time from which disks are lost even if the cluster can't recover from that.
    pub(super) reckless_from: u64,
    /// Whether nodes that lost their disks may start with the storage of a new cluster.
    pub(super) refounds: bool,
    /// Whether pre-vote and check-quorum have their default settings, which guard against gray failures.
    pub(super) is_guarded: bool,
    pub(super) ending: Ending,
    /// Whether some reads use leases.
    pub(super) leases: bool,
    /// Whether commit groups are used at times.
    pub(super) groups: bool,
    /// Whether the results of sending snapshots are reported.
    pub(super) reports: bool,
    /// Whether a leader sends one snapshot at a time, and the others are reported as failed.
    pub(super) limits_transfers: bool,
    /// Whether nodes pause the entries for their peers.
    pub(super) pauses: bool,
    /// Whether storages fetch every entry, and whether snapshots take long. Both outlast the faults.
    pub(super) has_cold_logs: bool,
    pub(super) has_slow_snapshots: bool,
    /// The number of clients.
    pub(super) clients: usize,
    /// The time between two actions of a client, and of the operator.
    pub(super) think: (u64, u64),
    pub(super) operator: (u64, u64),
    /// The time between two faults.
    pub(super) fault: (u64, u64),
    /// The longest time for which a crashed node stays down.
    pub(super) down: u64,
    /// The duration of a write, and the longest time for which a batch waits to be applied.
    pub(super) write: (u64, u64),
    pub(super) apply: u64,
}

impl Plan {
    /// Returns whether a fault may occur in this run.
    pub(super) fn has(&self, fault: Fault) -> bool {
        self.faults.contains(&fault)
    }

    /// Returns whether a change of the voters at the time `now` ends the faults.
    pub(super) fn ends_in_change(&self, now: u64) -> bool {
        matches!(self.ending, Ending::InChange { from } if from <= now)
    }
}

/// Draws the cluster and the plan.
pub(super) fn any_run<P: Parts>(rng: &mut Rng, options: &Options, parts: &P) -> Check<(World<P>, Plan)> {
    // These take no number from the generator, so that saved schedules stay valid.
    let habit = if P::Storage::NONE { crate::hash::mix(rng.get_seed(), 1) % 32 } else { u64::MAX };
    let has_precommits = crate::hash::mix(rng.get_seed(), 2).is_multiple_of(2);
    let changes = options.changes.unwrap_or_else(|| rng.bool());
    let shared = any_config(rng, changes);
    let wanted_voters = (changes && rng.bool()).then(|| [3, 4, 5, 5][rng.index(0..4)]);
    // Between rare faults, such an operator gets far.
    let is_quiet = wanted_voters.is_some() && rng.bool();
    let plan = Plan {
        faults: options.faults.clone(),
        changes,
        wanted_voters,
        cancels: rng.u32(0..3) == 0 && P::CANCELS_CHANGES,
        loses_disks: options.faults.contains(&Fault::Wiped) && rng.u32(0..3) == 0,
        reckless_from: [
            0,
            rng.u64(0..=options.seconds * 1_000_000),
            rng.u64(0..=options.seconds * 4_000_000),
            u64::MAX,
            u64::MAX,
            u64::MAX,
        ][rng.index(0..6)],
        refounds: !changes && rng.u32(0..4) == 0,
        is_guarded: shared.pre_vote && shared.check_quorum && shared.check_quorum_each_tick,
        ending: any_ending(rng, options, changes),
        leases: shared.lease_reads,
        groups: rng.u32(0..8) == 0,
        reports: rng.u32(0..3) > 0,
        limits_transfers: rng.bool(),
        pauses: matches!(habit, 0 | 3 | 4),
        has_cold_logs: matches!(habit, 0..3),
        has_slow_snapshots: matches!(habit, 0 | 5 | 6),
        clients: rng.index(1..=CLIENTS),
        think: [(50_000, 600_000), (20_000, 150_000), (300_000, 3_000_000)][rng.index(0..3)],
        operator: (100_000, if wanted_voters.is_some() || rng.bool() { 1_000_000 } else { 5_000_000 }),
        fault: if is_quiet {
            (5_000_000, 30_000_000)
        } else {
            (100_000, [2_000_000, 8_000_000][rng.index(0..2)])
        },
        down: [1_000_000, 20_000_000][rng.index(0..2)],
        write: (1_000, [10_000, 30_000, 200_000][rng.index(0..3)]),
        apply: [1_000, 50_000, 500_000][rng.index(0..3)],
    };
    let voters = options.nodes.or_else(|| (is_quiet && rng.bool()).then_some(3));
    let mut world = any_world(rng, voters, changes, &shared, parts)?;
    world.nodes.iter_mut().for_each(|node| node.prefers_precommits = has_precommits);
    Ok((world, plan))
}

/// Draws the ending. An early one is for leaders that stop at a bad moment, so it needs crashes.
fn any_ending(rng: &mut Rng, options: &Options, changes: bool) -> Ending {
    match rng.u32(0..32) {
        _ if !options.faults.contains(&Fault::Crash) => Ending::OnTime,
        0 => Ending::AfterFirstEntry,
        1 | 2 => Ending::AfterFirstWrite,
        3..13 if changes => Ending::InChange { from: rng.u64(0..=options.seconds * 1_000_000) },
        _ => Ending::OnTime,
    }
}

/// Draws the number of voters. Three to five are the most frequent.
fn any_count(rng: &mut Rng) -> u64 {
    match rng.u32(0..LARGE_ONE_IN) {
        0 => rng.u64(NODES + 1..=LARGE),
        other if other % 2 == 0 => [3, 3, 4, 5, 5][rng.index(0..5)],
        _ => rng.u64(1..=NODES),
    }
}

/// Makes the nodes. Some clusters whose membership changes begin with a snapshot. Nodes that aren't members
/// start without it.
fn any_world<P: Parts>(
    rng: &mut Rng,
    voters: Option<u64>,
    changes: bool,
    shared: &Config,
    parts: &P,
) -> Check<World<P>> {
    let count = voters.unwrap_or_else(|| any_count(rng));
    let learners = if rng.u32(0..4) == 0 { rng.u64(1..=2) } else { 0 };
    let members: Vec<NodeId> = (1..=count + learners).filter_map(NodeId::new).collect();
    let voters = usize::try_from(count).unwrap_or(1);
    let conf_state = ConfState {
        voters: members.iter().take(voters).copied().collect(),
        learners: members.iter().skip(voters).copied().collect(),
        ..ConfState::default()
    };
    let with_snapshot = changes && rng.bool();
    let founded =
        if with_snapshot { LogPosition::new(Term::new(1), Index::new(1)) } else { LogPosition::ZERO };
    let founding = Machine { applied: founded, ..Machine::new(conf_state.clone()) };
    let all = if changes { NODES.max(count + learners) } else { count + learners };
    let vouched = rng.bool();
    let mut nodes = Vec::new();
    for id in (1..=all).filter_map(NodeId::new) {
        let options = any_options(rng, id, shared);
        nodes.push(match (with_snapshot, members.contains(&id)) {
            (false, true) => Node::new(options, conf_state.clone(), parts)?,
            (_, false) => Node::new(options, ConfState::default(), parts)?,
            (true, true) => Node::founder(options, founding.clone(), parts)?,
        });
        if let Some(node) = nodes.last_mut() {
            node.vouched = vouched && members.contains(&id);
        }
    }
    // This draws no number, so that a seed gives the same cluster with any storage.
    if P::Storage::NONE && nodes.first().is_some_and(|node| node.options.config.seed % 5 < 2) {
        nodes.iter_mut().for_each(|node| node.writes_in_steps = node.options.config.seed % 8 > 0);
    }
    let base = (founded.index, LogRecord { term: founded.term, ..LogRecord::default() });
    let oracle = Oracle::new(nodes.len(), Members::of_state(&conf_state), base);
    Ok(World::new(parts.clone(), nodes, oracle))
}

/// Draws the settings that the nodes of a cluster start from.
fn any_config(rng: &mut Rng, changes: bool) -> Config {
    let mut config = Config::new(NodeId::from(std::num::NonZeroU64::MIN), 0);
    config.election_ticks = rng.u32(5..15);
    config.heartbeat_ticks = rng.u32(1..=2);
    if rng.u32(0..5) < 3 {
        config.pre_vote = rng.bool();
        config.check_quorum = rng.bool();
        config.check_quorum_each_tick = rng.bool();
    }
    config.lease_reads = config.check_quorum && rng.u32(0..3) > 0;
    config.lease_drift_ticks = rng.u32(1..=config.election_ticks / 3);
    // Without pre-vote and check-quorum, a node with a higher term and an old configuration ignores the
    // leader, and its own campaigns don't reach a leader that was added later. As in etcd, nothing ends that.
    config.pre_vote |= changes && !config.check_quorum;
    config.snapshot_retry_ticks = rng.u32(10..60);
    config.disable_conf_change_validation = rng.u32(0..6) == 0;
    config.step_down_on_removal = !changes || rng.u32(0..4) > 0;
    config
}

/// Draws the settings of one node, its disk and its clock.
fn any_options(rng: &mut Rng, id: NodeId, shared: &Config) -> NodeOptions {
    let mut config = shared.clone();
    config.id = id;
    config.seed = rng.u64(..);
    if shared.pre_vote && rng.u32(0..4) == 0 {
        config.election_ticks = rng.u32(5..25);
        config.heartbeat_ticks = rng.u32(1..=2);
        // The margin must cover the same drift of the clocks.
        config.lease_drift_ticks =
            (shared.lease_drift_ticks * config.election_ticks).div_ceil(shared.election_ticks);
    }
    config.lease_reads &= rng.u32(0..12) > 0;
    config.async_writes = rng.bool();
    config.max_message_bytes = [0, 100, 4_000, 1 << 20][rng.index(0..4)];
    // With tiny messages, a network that reorders would make the peer reject a long pipeline again and again.
    let windows = if config.max_message_bytes < 1_000 { 3 } else { 4 };
    config.max_inflight_messages = [1, 2, 16, 256][rng.index(0..windows)];
    config.max_inflight_bytes = [1, 1_000, 1 << 30][rng.index(0..3)];
    config.max_committed_bytes = [1, 200, 1 << 30][rng.index(0..3)];
    config.max_uncommitted_bytes = [1, 2_000, 1 << 30][rng.index(0..3)];
    config.forward_proposals = rng.u32(0..4) > 0;
    config.skip_commit_broadcast = rng.u32(0..4) == 0;
    config.batch_messages = rng.bool();
    let imitates = !shared.check_quorum_each_tick && crate::hash::mix(config.seed, 2).is_multiple_of(2);
    config.imitates = imitates.then_some(raft_core::Library::Etcd);
    config.priority = if rng.u32(0..6) == 0 { rng.i64(-1..=1) } else { 0 };
    let durable_machine = rng.u32(0..3) == 0;
    // A state machine that survives crashes must not be ahead of the log.
    config.max_apply_ahead =
        if !durable_machine && rng.u32(0..3) == 0 { u32::try_from(rng.u64(1..20)).unwrap_or(1) } else { 0 };
    // Without pre-vote, a node with an old configuration and a much faster clock would always be a term ahead
    // of the candidate that needs its vote.
    let spread = if shared.pre_vote { 80_000 } else { 10_000 };
    NodeOptions {
        snapshot_every: if rng.bool() { rng.u64(3..20) } else { rng.u64(5..200) },
        keep_entries: if rng.bool() { rng.u64(0..4) } else { rng.u64(0..50) },
        tick_every: 100_000 + if shared.lease_reads { any_drift(rng, shared) } else { rng.u64(0..spread) },
        durable_machine,
        advances: rng.u32(0..4) == 0,
        page: [1, 3, usize::MAX, usize::MAX][rng.index(0..4)],
        config,
    }
}

/// Draws how much slower than the fastest a clock runs when leases rely on it, in microseconds for each tick.
/// Many clocks use all that the settings allow.
fn any_drift(rng: &mut Rng, shared: &Config) -> u64 {
    let (drift, election) = (u64::from(shared.lease_drift_ticks), u64::from(shared.election_ticks));
    let most = 100_000 * drift / (election - drift);
    let most = if shared.pre_vote { most } else { most.min(10_000) };
    [0, most, rng.u64(0..=most)][rng.index(0..3)]
}
