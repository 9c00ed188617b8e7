//! The snapshots that a leader sends to a peer, and the pauses between them.

use raft_proto::Index;

use super::{LogReads, Progress, ProgressState};
use crate::report::SnapshotStatus;

/// The last snapshot that was sent to a peer, as long as it keeps the next one from being sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum SnapshotTransfer {
    None,
    /// It was sent at this tick.
    InFlight(u64),
    /// Its transfer ended at this tick, and the next one has to wait.
    Ended(u64, SnapshotStatus),
}

impl Progress {
    /// Notes that a snapshot up to `index` was sent. It may be older than the peer's log, because a storage
    /// may return any snapshot that it has.
    pub(crate) fn become_snapshot(&mut self, index: Index, now: u64) {
        self.enter(ProgressState::Snapshot { pending: index }, self.match_index.max(index).next());
        self.sent_commit = index;
        self.snapshots_sent = self.snapshots_sent.saturating_add(1);
        self.log_reads = LogReads::Succeed;
        self.on_snapshot_sent(now);
    }

    /// Returns whether a snapshot is in flight and its end wasn't reported.
    pub(crate) fn awaits_snapshot(&self) -> bool {
        self.transfer != SnapshotTransfer::None
    }

    /// Returns whether a snapshot has been in flight for more than `ticks`.
    #[inline]
    pub(crate) fn is_snapshot_overdue(&self, now: u64, ticks: u32) -> bool {
        match self.transfer {
            SnapshotTransfer::None => false,
            SnapshotTransfer::InFlight(since) | SnapshotTransfer::Ended(since, _) => {
                now > since.saturating_add(u64::from(ticks))
            }
        }
    }

    /// Notes that a snapshot was sent. A peer that requested it may have the whole log, and still receives
    /// entries as before.
    pub(crate) fn on_snapshot_sent(&mut self, now: u64) {
        self.transfer = SnapshotTransfer::InFlight(now);
        self.snapshot_wait = 0;
    }

    /// Notes that the storage has no snapshot for the peer yet.
    pub(crate) fn on_snapshot_lacking(&mut self) {
        // The first check may come at once, so the second ends a whole election timeout.
        self.snapshot_wait = 2;
    }

    /// Returns whether the storage had no snapshot for the peer lately. While the peer needs one, each of its
    /// heartbeat replies makes the leader ask again.
    pub(crate) fn lacks_snapshot(&self) -> bool {
        self.snapshot_wait > 0
    }

    /// Notes the end of a snapshot's transfer. The snapshot counts as in flight a little longer.
    pub(crate) fn hold_snapshot_requests(&mut self, now: u64, end: SnapshotStatus) {
        self.transfer = SnapshotTransfer::Ended(now, end);
    }

    /// Returns how the last transfer of a snapshot ended, while the next one has to wait.
    pub(crate) fn snapshot_end(&self) -> Option<SnapshotStatus> {
        match self.transfer {
            SnapshotTransfer::Ended(_, end) => Some(end),
            SnapshotTransfer::None | SnapshotTransfer::InFlight(_) => None,
        }
    }

    /// Notes that the transfer of a snapshot has ended.
    pub(crate) fn on_snapshot_ended(&mut self) {
        self.transfer = SnapshotTransfer::None;
    }

    /// Notes that the snapshot in flight didn't arrive, so that the entries which it covers are sent again.
    pub(crate) fn forget_snapshot(&mut self) {
        if let ProgressState::Snapshot { pending } = &mut self.state {
            *pending = Index::ZERO;
        }
    }
}
