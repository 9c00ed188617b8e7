//! Decides when a leader should transfer leadership because of its disk, and to which node.

use raft_core::{PeerStatus, Storage, StorageError};
use raft_proto::{Index, NodeId};

use crate::sync_times::SyncTime;

/// The number of election timeouts for which the log counts as unreadable after a peer needed it.
const UNREADABLE_TIMEOUTS: u64 = 60;

/// How many election timeouts to wait before asking the next node.
const AGAIN: u64 = 10;

/// The disk, as far as its answers tell. All times are in ticks.
#[derive(Debug, Default)]
pub(super) struct DiskHealth {
    /// The number of the last write in flight, or zero if all data is durable.
    last_write: u64,
    /// The number of the last `Ready`, which may have had nothing to write.
    last_ready: u64,
    /// The time at which the disk last finished a write, or got one when it had none.
    answered: u64,
    is_full: bool,
    pub(super) sync: SyncTime,
    /// After a failed read: the first index of the log, and the time until which the failure counts.
    unreadable: Option<(Option<Index>, u64)>,
    /// The time from which to transfer leadership again.
    resign_from: u64,
}

impl DiskHealth {
    pub(super) fn is_idle(&self) -> bool {
        self.last_write == 0
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(super) fn set_full(&mut self, full: bool) {
        self.is_full = full;
    }

    /// Returns for how long the disk has had a write and finished none.
    pub(super) fn wait(&self, now: u64) -> u64 {
        if self.is_idle() { 0 } else { now.saturating_sub(self.answered) }
    }

    /// Notes a failed read. The core repeats a read of entries to apply at each tick, but reports those for a
    /// peer only once.
    pub(super) fn on_unreadable(&mut self, error: &StorageError, log: &impl Storage, now: u64, timeout: u64) {
        let timeouts = if matches!(error, StorageError::Unreadable(_)) { UNREADABLE_TIMEOUTS } else { 1 };
        self.unreadable = Some((log.first_index().ok(), now.saturating_add(timeout * timeouts)));
    }

    /// Returns whether a read has failed recently, and the log wasn't compacted since.
    pub(super) fn is_unreadable(&self, log: &impl Storage, now: u64) -> bool {
        self.unreadable.is_some_and(|(first, until)| now < until && log.first_index().ok() == first)
    }

    pub(super) fn on_ready(&mut self, number: u64) {
        self.last_ready = number;
    }

    /// Notes that the disk gets a write with this number.
    pub(super) fn on_write(&mut self, number: u64, now: u64) {
        if self.is_idle() {
            self.answered = now;
        }
        self.last_write = number;
    }

    /// Notes that everything up to this write is durable. Returns the number of the last `Ready` that is
    /// done.
    pub(super) fn on_persisted(&mut self, number: u64, now: u64) -> u64 {
        self.answered = now;
        if number == self.last_write {
            self.last_write = 0;
        }
        if self.is_idle() { self.last_ready } else { number }
    }

    /// Returns the nodes to ask to lead instead, the best one first. Returns none while the disk works.
    ///
    /// The disk may be stalled: a write takes longer than an election `timeout`. In that case, only nodes
    /// with entries after `durable` can do better.
    pub(super) fn successors(
        &self,
        peers: impl FnOnce() -> Vec<PeerStatus>,
        me: NodeId,
        durable: Index,
        now: u64,
        timeout: u64,
    ) -> Vec<NodeId> {
        let is_stalled = !self.is_idle() && now.saturating_sub(self.answered) > timeout;
        if now < self.resign_from || !(is_stalled || self.is_full) {
            return Vec::new();
        }
        let is_better = |peer: &PeerStatus| {
            let may_lead = peer.id != me && peer.recently_active && peer.caught_up;
            may_lead && (self.is_full || peer.match_index > durable)
        };
        let mut others: Vec<_> = peers().into_iter().filter(is_better).map(|peer| peer.id).collect();
        // If several disks are full, each node asks the next one, so that every node gets its turn.
        others.sort_by_key(|id| (*id < me, *id));
        others
    }

    /// Notes that another node has been asked to lead.
    pub(super) fn on_transfer(&mut self, now: u64, timeout: u64) {
        self.resign_from = now.saturating_add(timeout.saturating_mul(AGAIN));
    }
}

#[cfg(test)]
mod tests {
    use raft_core::PeerState;

    use super::*;

    #[test]
    fn a_node_that_catches_up_is_not_asked_to_lead() {
        let peer = |n, caught_up| PeerStatus {
            id: NodeId::new(n).unwrap(),
            state: PeerState::Replicate,
            match_index: Index::new(9),
            next_index: Index::new(10),
            is_learner: false,
            caught_up,
            recently_active: true,
            paused: false,
            inflight_messages: 0,
            inflight_bytes: 0,
            window_full: false,
        };
        let disk = DiskHealth { is_full: true, ..DiskHealth::default() };
        let me = NodeId::new(1).unwrap();
        let peers = || vec![peer(1, true), peer(2, false), peer(3, true)];
        assert_eq!(disk.successors(peers, me, Index::new(9), 1, 10), [NodeId::new(3).unwrap()]);
    }
}
