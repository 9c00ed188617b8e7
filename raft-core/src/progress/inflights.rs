//! The window of appends in flight to a peer.

use raft_proto::Index;

use super::Window;
use crate::queue::Queue;

/// Memory for more messages than this is freed when no message is in flight.
const KEEP_CAPACITY: usize = 32;

/// The appends with entries that a peer hasn't acknowledged. Memory is reserved as needed, up to the window.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Inflights {
    /// In the order of the log.
    messages: Queue<Inflight>,
    bytes: u64,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Inflight {
    last: Index,
    /// The payload. No encoding has larger messages.
    bytes: u32,
    /// The number of empty appends that have followed it directly, and haven't been rejected.
    empty_appends: u32,
}

impl Inflights {
    /// Adds a message that was sent. `last` is the index of its last entry.
    pub(crate) fn add(&mut self, last: Index, bytes: u64) {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.messages.push(Inflight { last, bytes, empty_appends: 0 });
        self.bytes = self.bytes.saturating_add(bytes.into());
    }

    /// Notes that an append without entries was sent.
    #[inline]
    pub(crate) fn add_empty(&mut self) {
        if let Some(newest) = self.messages.len().checked_sub(1).and_then(|at| self.messages.get_mut(at)) {
            newest.empty_appends = newest.empty_appends.saturating_add(1);
        }
    }

    /// Attributes a rejection to an empty append after `prev`. Returns false if there is none.
    pub(crate) fn take_empty(&mut self, prev: Index) -> bool {
        let before = self.messages.get_mut(self.count_up_to(prev.prev()));
        let Some(before) = before.filter(|it| it.last == prev && it.empty_appends > 0) else { return false };
        before.empty_appends = before.empty_appends.saturating_sub(1);
        true
    }

    /// Removes the messages up to `index`, which the peer has acknowledged.
    pub(crate) fn free_up_to(&mut self, index: Index) {
        while let Some(message) = self.messages.pop_if(|it| it.last <= index) {
            self.bytes = self.bytes.saturating_sub(message.bytes.into());
        }
        // Free the memory of a window that was once full of small messages.
        if self.messages.is_empty() && self.messages.capacity() > KEEP_CAPACITY {
            self.messages.shrink_to_fit();
        }
    }

    /// Returns the last index of the message at this place, counted from the oldest.
    pub(crate) fn last_of(&self, at: usize) -> Option<Index> {
        self.messages.get(at).map(|it| it.last)
    }

    /// Returns the last index and the payload bytes of the message that has the entry after `index`.
    pub(crate) fn after(&self, index: Index) -> Option<(Index, u64)> {
        self.messages.get(self.count_up_to(index)).map(|it| (it.last, it.bytes.into()))
    }

    /// Returns whether a message ends at `index`.
    pub(crate) fn ends_at(&self, index: Index) -> bool {
        self.after(index.prev()).is_some_and(|(last, _)| last == index)
    }

    /// Returns the number of messages that end at `index` or before it.
    pub(crate) fn count_up_to(&self, index: Index) -> usize {
        self.messages.partition_point(|it| it.last <= index)
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.messages.shrink_to_fit();
    }

    #[inline]
    pub(crate) fn is_full(&self, window: Window) -> bool {
        self.len() >= window.messages.into() || self.bytes >= window.bytes
    }

    /// Returns whether there are more messages than the window allows.
    pub(crate) fn exceeds(&self, window: Window) -> bool {
        self.len() > window.messages.into()
    }

    #[inline]
    fn len(&self) -> u64 {
        u64::try_from(self.messages.len()).unwrap_or(u64::MAX)
    }

    #[inline]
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
