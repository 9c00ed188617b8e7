//! The work of a request, counted in the keys and changes that it visits.

/// The most keys and changes that a transaction which writes may visit in its conditions and reads. All nodes
/// do this work while other writes wait, so all of them must agree on this number.
///
/// A comparison of values counts once more for each KiB that it may compare. Deleted keys count only if the
/// transaction also returns keys, because it is undone if its response is too large.
pub const MAX_WRITE_WORK: u64 = 1 << 20;

/// The most keys and changes that a transaction which only reads may visit. Pass it to
/// [`View::txn_cost`](super::View::txn_cost). It is enough to list a full store at any revision.
pub const MAX_READ_WORK: u64 = 1 << 24;

/// A count of visited keys and changes, with a limit.
#[derive(Debug)]
pub(super) struct Work {
    done: u64,
    most: u64,
}

impl Work {
    /// Starts a count with this limit.
    pub(super) fn within(most: u64) -> Work {
        Work { done: 0, most }
    }

    /// Starts a count that never exceeds its limit.
    pub(super) fn unlimited() -> Work {
        Work::within(u64::MAX)
    }

    /// Returns the count.
    pub(super) fn done(&self) -> u64 {
        self.done
    }

    /// Adds visits. Returns `None` if the count exceeds the limit.
    #[must_use]
    pub(super) fn add(&mut self, visits: u64) -> Option<()> {
        self.done = self.done.saturating_add(visits);
        (self.done <= self.most).then_some(())
    }

    /// Adds the work of comparing values of this length, in bytes, beyond that of visiting their key.
    #[must_use]
    pub(super) fn compare(&mut self, len: usize) -> Option<()> {
        self.add(len as u64 >> 10)
    }
}
