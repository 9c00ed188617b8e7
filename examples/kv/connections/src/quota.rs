//! A limit on a quantity that all connections share.
//!
//! Each connection counts for itself, and reports once per turn. So a call writes to no shared counter, and
//! the limit can be exceeded by the work of the turns that are running.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// The limit, and the sum of all reports.
pub(super) struct Quota {
    pub(super) limit: usize,
    pub(super) used: AtomicUsize,
}

/// One connection's part of a [`Quota`]. Dropping it frees that part.
pub(super) struct Share<'a> {
    quota: &'a Quota,
    reported: AtomicUsize,
}

impl Quota {
    pub(super) fn new(limit: usize) -> Quota {
        Quota { limit, used: AtomicUsize::new(0) }
    }

    pub(super) fn share(&self) -> Share<'_> {
        Share { quota: self, reported: AtomicUsize::new(0) }
    }
}

impl Share<'_> {
    /// Returns whether the sum is below the limit, if this connection uses `own` now.
    pub(super) fn has_room(&self, own: usize) -> bool {
        self.quota.used.load(Relaxed) + own < self.quota.limit + self.reported.load(Relaxed)
    }

    /// Tells the other connections how much this one uses.
    pub(super) fn report(&self, own: usize) {
        let before = self.reported.swap(own, Relaxed);
        if own != before {
            // The addition wraps around, so it also subtracts.
            self.quota.used.fetch_add(own.wrapping_sub(before), Relaxed);
        }
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        self.report(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_counts_its_own_use_once_and_that_of_others_as_reported() {
        let quota = Quota::new(10);
        let (first, second) = (quota.share(), quota.share());
        first.report(7);
        first.report(6);
        second.report(2);
        assert!(second.has_room(3) && !second.has_room(4));
        drop(first);
        assert!(second.has_room(9) && !second.has_room(10));
    }
}
