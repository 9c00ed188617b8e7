//! The ledger of writes in flight: those that were handed out and aren't acknowledged yet (thesis §10.2.1).
//!
//! A write covers the log as it was when the write was handed out. If the log is truncated below the last
//! index that a write covers, the write is void. Its acknowledgement says nothing about the entries that
//! replaced the old ones, even if a later leader restores the old ones.
//!
//! ```text
//!   write 7: entries 5..7 of term 1      ── void as soon as a leader of term 2 replaces entry 5
//!   write 8: entries 5..6 of term 2      ── void as soon as a leader of term 3 restores those of term 1
//!   write 9: entries 5..7 of term 1      ── only its own acknowledgement makes them stable
//! ```
//!
//! A write also counts only in the term in which it was handed out. A new term is written too, and that write
//! covers everything that is still unstable.

#[cfg(test)]
mod tests;

use core::hash::{Hash, Hasher};

use raft_proto::{Index, Term};

use crate::queue::Queue;

/// A write that was handed out.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Write {
    /// The number of its `Ready`.
    pub(crate) number: u64,
    /// The term in which it was handed out.
    pub(crate) term: Term,
    /// The last index of the log at that time. Zero if the whole log was durable, or if the write is void.
    pub(crate) covers: Index,
    /// The number of the node's replies to itself that depend on the write.
    pub(crate) self_acks: u32,
    /// Whether the write contains the snapshot that isn't durable yet.
    pub(crate) snapshot: bool,
    /// Whether the write syncs the commit index of a membership change.
    pub(crate) commit: bool,
}

/// Leaves out the number. Writes are acknowledged in order, and only the order matters.
impl Hash for Write {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Write { number: _, term, covers, self_acks, snapshot, commit } = self;
        (term, covers, self_acks, snapshot, commit).hash(state);
    }
}

/// The writes in flight, in order.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct InFlight {
    writes: Queue<Write>,
}

impl InFlight {
    pub(crate) fn shrink_to_fit(&mut self) {
        self.writes.shrink_to_fit();
    }

    /// Adds a write that is handed out now.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn push(&mut self, write: Write) {
        self.writes.push(write);
    }

    /// Notes that the latest write syncs the commit index of a change. Adds the write if it was omitted.
    #[cold]
    pub(crate) fn mark_commit(&mut self, number: u64) {
        let latest = self.writes.iter_mut().next_back();
        match latest.filter(|write| write.number == number) {
            Some(write) => write.commit = true,
            None => self.push(Write { number, commit: true, ..Write::default() }),
        }
    }

    /// Removes the oldest write and returns it, if its number is at most `number`.
    pub(crate) fn acknowledge(&mut self, number: u64) -> Option<Write> {
        self.writes.pop_if(|write| write.number <= number)
    }

    /// Returns the last index that the writes up to this number cover, or zero if they cover nothing.
    pub(crate) fn covered_by(&self, number: u64) -> Index {
        // A later write covers at least as much as an earlier one, unless it covers nothing.
        let writes = self.writes.iter().take_while(|write| write.number <= number);
        writes.fold(Index::ZERO, |last, write| last.max(write.covers))
    }

    /// Voids the writes that cover truncated entries. `last` is the last entry that remains.
    pub(crate) fn on_cut(&mut self, last: Index) {
        for write in self.writes.iter_mut() {
            if write.covers > last {
                write.covers = Index::ZERO;
            }
        }
    }

    /// Voids all writes, because a snapshot replaced the log. That includes a write with an earlier snapshot,
    /// even of the same index.
    pub(crate) fn on_restore(&mut self) {
        for write in self.writes.iter_mut() {
            (write.covers, write.snapshot) = (Index::ZERO, false);
        }
    }

    /// Returns the positions of this write's replies among all replies of the node to itself.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn self_acks(&self, number: u64) -> core::ops::Range<usize> {
        let count = |write: &Write| usize::try_from(write.self_acks).unwrap_or(usize::MAX);
        let before = self.writes.iter().take_while(|write| write.number < number).map(count).sum();
        let of_this = self.writes.iter().find(|write| write.number == number).map_or(0, count);
        before..of_this.saturating_add(before)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.writes.len()
    }
}
