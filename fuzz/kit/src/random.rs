//! Random numbers that are the same on every platform.

use std::ops::{Bound, RangeBounds};

use fastrand::Rng;

/// Draws indexes.
pub trait AnyIndex {
    /// Returns an index in this range. Where pointers have 32 bits, [`Rng::usize`] returns other numbers than
    /// elsewhere, so a seed would begin another run.
    fn index(&mut self, range: impl RangeBounds<usize>) -> usize;
}

impl AnyIndex for Rng {
    fn index(&mut self, range: impl RangeBounds<usize>) -> usize {
        let wide = |bound: Bound<&usize>| bound.map(|index| *index as u64);
        self.u64((wide(range.start_bound()), wide(range.end_bound()))) as usize
    }
}
