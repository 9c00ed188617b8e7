//! Checks that the log, and the work on it, stay bounded (`UnreachablePeer`, `MessageBound`).

use raft_core::{Index, PeerStatus, RoleKind, Storage, Term};

use crate::cluster::Node;
use crate::coverage::{Coverage, InputMark};
use crate::invariant::Invariant;
use crate::parts::Parts;
use crate::store::Store;
use crate::violation::{Check, broken};

/// The number of ticks between two checks of a node's compaction index.
const CHECK_INTERVAL: u32 = 8;

/// The number of applied entries that one `step` may read on a node that doesn't lead.
const MAX_REREAD: u64 = 64;

/// A node's ticks since its term or its members changed, and the last at which each peer was active.
#[derive(Clone, Debug, Default)]
pub(super) struct Activity {
    state: Option<(Term, RoleKind)>,
    ticks: u32,
    active_at: [u32; 16],
    /// The snapshots sent to each peer, up to the limit of those that double the wait for it.
    snapshots: [u8; 16],
    /// How often the storage was asked for a snapshot, and the tick that followed the last time.
    asked: (u64, u32),
}

impl Activity {
    pub(super) fn note(&mut self, peer: usize) {
        self.active_at[peer] = self.ticks;
    }

    /// Begins to count anew with the next tick.
    pub(super) fn restart(&mut self) {
        self.state = None;
    }

    pub(super) fn note_snapshot(&mut self, peer: usize) {
        self.snapshots[peer] = (self.snapshots[peer] + 1).min(6);
    }

    /// Counts a tick, and checks that only an active peer which lacks entries or waits for a snapshot holds
    /// back `compaction_index`.
    pub(super) fn check_compaction<P: Parts>(&mut self, node: &Node<P>, coverage: &mut Coverage) -> Check {
        // A user's storage may have to fetch, and then there is no compaction index.
        let Some(raw) = node.raw.as_ref().filter(|_| P::Storage::NONE) else { return Ok(()) };
        let state = Some((raw.term(), raw.role()));
        if self.state != state {
            *self = Activity { state, snapshots: self.snapshots, ..Activity::default() };
        }
        self.ticks += 1;
        if self.asked.0 != node.disk.snapshots_asked() {
            self.asked = (node.disk.snapshots_asked(), self.ticks);
        }
        if !self.ticks.is_multiple_of(CHECK_INTERVAL) {
            return Ok(());
        }
        let (inspect, failing) = (raw.inspect(), node.disk.set_failing(0));
        let limit = raw.applied_index().min(inspect.basic_status().durable);
        let compacted = node.disk.first_index().map_or(Index::ZERO, Index::prev);
        let index = inspect.compaction_index(limit, u64::MAX).unwrap_or(compacted);
        node.disk.set_failing(failing);
        let is_active = |peer: &PeerStatus| {
            let (at, config) = (peer.id.get() as usize - 1, inspect.config());
            let restore = config.snapshot_retry_ticks << self.snapshots[at];
            self.ticks - self.active_at[at] <= config.election_ticks + restore
        };
        let mut behind = inspect.progress();
        behind.retain(|peer| peer.id != node.id && peer.match_index < limit);
        coverage.hit_input(!behind.iter().all(is_active), InputMark::UnresponsivePeer);
        let awaits_snapshot = self.ticks - self.asked.1 <= 3 * inspect.config().election_ticks;
        let is_slow = node.disk.slow_snapshots(|slow| slow.in_progress.is_some()) == Some(true);
        coverage.hit_input(is_slow, InputMark::SlowSnapshot);
        if index >= limit
            || awaits_snapshot
            || behind.iter().any(|peer| is_active(peer) && peer.match_index <= index)
        {
            return Ok(());
        }
        broken(
            Invariant::UnreachablePeer,
            format!(
                "node {} may compact only up to {index} instead of {limit}, though no active peer needs those entries",
                node.id
            ),
        )
    }
}

/// Checks the reads of a `step` on a node that didn't lead before it.
pub(super) fn check_rereads<P: Parts>(node: &Node<P>) -> Check {
    let (id, count) = (node.id, node.disk.counted_reads());
    if count <= MAX_REREAD {
        return Ok(());
    }
    broken(
        Invariant::MessageBound,
        format!("node {id} reads {count} applied entries for one message (limit {MAX_REREAD})"),
    )
}
