//! Follows the writes in flight, and the problems of the disk.

use raft_core::{Storage, StorageError};
use raft_proto::Index;

use crate::health::sync_times::SyncTime;

/// The number of election timeouts for which the log counts as unreadable after a peer needed it.
const UNREADABLE_TIMEOUTS: u64 = 60;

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
}
