//! Follows the writes in flight, and the problems of the disk.

mod stored_standing;

use raft_core::{RawNode, Standing, Storage, StorageError};
use raft_proto::{HardState, Index};

use crate::health::sync_times::SyncTime;
use stored_standing::StoredStanding;

use crate::parts::part::{Moment, Part};

/// The number of election timeouts for which the log counts as unreadable after a peer needed it.
const UNREADABLE_TIMEOUTS: u64 = 60;

/// The number of election timeouts for which an entry that isn't applied may be unreadable. Meanwhile the
/// disk may recover, or a leader may overwrite the entry.
const LOST_TIMEOUTS: u64 = 2;

/// The room that the node's log has for further entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Room {
    /// The uncommitted bytes that a group may have.
    pub(crate) max_in_flight: usize,
    /// Whether entries must wait until a snapshot has made room.
    pub(crate) is_used_up: bool,
}

impl Default for Room {
    fn default() -> Room {
        Room { max_in_flight: 64 << 20, is_used_up: false }
    }
}

/// The disk, as far as its answers tell. All times are in ticks.
#[derive(Debug, Default)]
pub(crate) struct DiskState {
    /// The number of the last write in flight, or zero if all data is durable.
    last_write: u64,
    /// The number of the last `Ready`, which may have had nothing to write.
    last_ready: u64,
    /// The time at which the disk last finished a write, or got one when it had none.
    answered: u64,
    is_full: bool,
    room: Room,
    stored_standing: StoredStanding,
    sync: SyncTime,
    /// After a failed read: the first index of the log, and the time until which the failure counts.
    unreadable: Option<(Option<Index>, u64)>,
    /// An unreadable entry that isn't applied, and the time at which it was first reported.
    lost_entry: Option<(Index, u64)>,
    /// Whether a loss of data was logged, and its end wasn't yet.
    is_recovering: bool,
}

impl DiskState {
    pub(crate) fn new(standing: Standing) -> DiskState {
        DiskState {
            stored_standing: StoredStanding::new(standing == Standing::CatchingUp),
            ..DiskState::default()
        }
    }

    /// Returns the node's standing, as far as it is durable.
    pub(crate) fn standing(&self, raft: &RawNode<impl Storage>) -> Standing {
        if self.stored_standing.is_full() {
            raft.inspect().basic_status().standing
        } else {
            Standing::CatchingUp
        }
    }

    pub(crate) fn room(&self) -> Room {
        self.room
    }

    pub(crate) fn set_room(&mut self, room: Room) {
        self.room = room;
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.last_write == 0
    }

    /// Notes a loss of data. Returns whether that is news.
    pub(crate) fn on_data_lost(&mut self) -> bool {
        !std::mem::replace(&mut self.is_recovering, true)
    }

    /// Returns true once after each loss of data, when the node counts again.
    pub(crate) fn has_recovered(&mut self, raft: &RawNode<impl Storage>) -> bool {
        self.is_recovering && self.standing(raft) == Standing::Full && std::mem::take(&mut self.is_recovering)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(crate) fn set_full(&mut self, full: bool) {
        self.is_full = full;
    }

    pub(crate) fn sync(&self) -> SyncTime {
        self.sync
    }

    pub(crate) fn set_sync(&mut self, time: SyncTime) {
        self.sync = time;
    }

    /// Returns for how long the disk has had a write and finished none.
    pub(crate) fn wait(&self, now: u64) -> u64 {
        if self.is_idle() { 0 } else { now.saturating_sub(self.answered) }
    }

    /// Notes a failed read. The core repeats a read of entries to apply at each tick, but reports those for a
    /// peer only once.
    pub(crate) fn on_unreadable(&mut self, error: &StorageError, log: &impl Storage, now: u64, timeout: u64) {
        let timeouts = if matches!(error, StorageError::Unreadable(_)) { UNREADABLE_TIMEOUTS } else { 1 };
        self.unreadable = Some((log.first_index().ok(), now.saturating_add(timeout * timeouts)));
    }

    /// Returns whether a read has failed recently, and the log wasn't compacted since.
    pub(crate) fn is_unreadable(&self, log: &impl Storage, now: u64) -> bool {
        self.unreadable.is_some_and(|(first, until)| now < until && log.first_index().ok() == first)
    }

    /// Notes that an entry which isn't applied is unreadable. Returns whether to give it up.
    pub(crate) fn on_lost_entry(&mut self, index: Index, now: u64, timeout: u64) -> bool {
        let since = self.lost_entry.filter(|(lost, _)| *lost == index).map_or(now, |(_, tick)| tick);
        self.lost_entry = Some((index, since));
        now.saturating_sub(since) >= LOST_TIMEOUTS * timeout
    }

    pub(crate) fn on_ready(&mut self, number: u64) {
        self.last_ready = number;
    }

    /// Notes that the disk gets a write with this number.
    pub(crate) fn on_write(&mut self, number: u64, state: Option<HardState>, now: u64) {
        if self.is_idle() {
            self.answered = now;
        }
        self.last_write = number;
        state.iter().for_each(|state| self.stored_standing.on_write(number, state));
    }

    /// Notes that everything up to this write is durable. Returns the number of the last `Ready` that is
    /// done.
    pub(crate) fn on_persisted(&mut self, number: u64, now: u64) -> u64 {
        self.answered = now;
        self.stored_standing.on_persisted(number);
        if number == self.last_write {
            self.last_write = 0;
        }
        if self.is_idle() { self.last_ready } else { number }
    }
}

impl Part for DiskState {
    fn needs_ticks(&self, at: &Moment) -> bool {
        !self.is_idle()
            || self.is_full
            || self.unreadable.is_some_and(|(first, until)| at.now < until && at.first == first)
    }
}
