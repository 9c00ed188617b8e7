//! The window of appends in flight to a peer.

use raft_proto::Index;

use super::Window;
use crate::queue::Queue;

/// Memory for more messages than this is freed when no message is in flight.
const KEEP_CAPACITY: usize = 32;

/// The appends with entries that a peer hasn't acknowledged. Memory is reserved as needed, up to the window.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Inflights {
    /// The last index and the payload bytes of each message, in order.
    messages: Queue<(Index, u64)>,
    bytes: u64,
}

impl Inflights {
    /// Adds a message that was sent. `last` is the index of its last entry.
    pub(crate) fn add(&mut self, last: Index, bytes: u64) {
        self.messages.push((last, bytes));
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Removes the messages up to `index`, which the peer has acknowledged.
    pub(crate) fn free_up_to(&mut self, index: Index) {
        while let Some((_, bytes)) = self.messages.pop_if(|(last, _)| *last <= index) {
            self.bytes = self.bytes.saturating_sub(bytes);
        }
        // Free the memory of a window that was once full of small messages.
        if self.messages.is_empty() && self.messages.capacity() > KEEP_CAPACITY {
            self.messages.shrink_to_fit();
        }
    }

    /// Returns the last index of the message at this place, counted from the oldest.
    pub(crate) fn last_of(&self, at: usize) -> Option<Index> {
        self.messages.get(at).map(|(last, _)| *last)
    }

    /// Returns the number of messages that end at `index` or before it.
    pub(crate) fn count_up_to(&self, index: Index) -> usize {
        self.messages.partition_point(|(last, _)| *last <= index)
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.messages.shrink_to_fit();
    }

    pub(crate) fn is_full(&self, window: Window) -> bool {
        self.len() >= window.messages.into() || self.bytes >= window.bytes
    }

    /// Returns whether there are more messages than the window allows.
    pub(crate) fn exceeds(&self, window: Window) -> bool {
        self.len() > window.messages.into()
    }

    fn len(&self) -> u64 {
        u64::try_from(self.messages.len()).unwrap_or(u64::MAX)
    }

    pub(crate) fn count(&self) -> usize {
        self.messages.len()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns how many messages fit into the reserved memory.
    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.messages.capacity()
    }
}
