//! The trait through which a node reads a program's log, and a log in memory.

mod memory;

use tikv_proto::eraftpb::{ConfState, Entry, HardState, Snapshot};

use crate::errors::Result;
pub use memory::{MemStorage, MemStorageCore};

/// The state from which a node starts.
#[derive(Clone, Debug, Default)]
pub struct RaftState {
    /// The term, the vote and the commit index.
    pub hard_state: HardState,
    /// The members as of the last applied entry.
    pub conf_state: ConfState,
}

impl RaftState {
    /// Returns a state with these parts.
    pub fn new(hard_state: HardState, conf_state: ConfState) -> RaftState {
        RaftState { hard_state, conf_state }
    }

    /// Returns whether the state names any members.
    pub fn initialized(&self) -> bool {
        self.conf_state != ConfState::default()
    }
}

/// Tells a storage whether it may load entries in the background.
#[derive(Debug)]
pub struct GetEntriesContext {
    can_async: bool,
}

impl GetEntriesContext {
    /// Returns a context for a program's own reads.
    pub fn empty(can_async: bool) -> GetEntriesContext {
        GetEntriesContext { can_async }
    }

    /// Returns whether the storage may answer with
    /// [`LogTemporarilyUnavailable`](crate::StorageError::LogTemporarilyUnavailable).
    pub fn can_async(&self) -> bool {
        self.can_async
    }
}

/// Read access to the stored log. If a method fails after the start, the node goes on without the data, and
/// asks again later.
pub trait Storage {
    /// Returns the state from which the node starts.
    fn initial_state(&self) -> Result<RaftState>;

    /// Returns the entries from `low` up to `high`, which is excluded. Stops before their encoded size
    /// exceeds `max_size` bytes, but returns at least one.
    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> Result<Vec<Entry>>;

    /// Returns the term of an entry between `first_index() - 1` and `last_index()`.
    fn term(&self, idx: u64) -> Result<u64>;

    /// Returns the index of the first entry that isn't compacted away.
    fn first_index(&self) -> Result<u64>;

    /// Returns the index of the last entry.
    fn last_index(&self) -> Result<u64>;

    /// Returns a snapshot for the node `to`. `request_index` is the lowest index that this node has asked
    /// for, or zero.
    fn snapshot(&self, request_index: u64, to: u64) -> Result<Snapshot>;
}
