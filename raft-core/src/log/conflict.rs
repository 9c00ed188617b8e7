//! The conflict-term optimisation at the end of §5.3: where two logs can still agree. Both sides use it.
//!
//! Terms never decrease along a log. If a log holds a term above `t` at some index, no entry from there on
//! can match an entry of term `t` or lower. So a whole term can be skipped at once:
//!
//! ```text
//!                    index   1 2 3 4 5 6 7 8 9
//!   terms of the leader      1 3 3 3 5 5 5 5 5      sends prev = 5/9 (term 5, index 9)
//!   terms of the follower    1 1 1 1 2 2            has no entry 9, so it starts at its last, 6
//!
//!   follower: goes back from 6 while its own term is above 5       → hint 2/6
//!   leader:   goes back from 6 while its own term is above 2       → 1/1, probes from there
//! ```
//!
//! Each round trip skips at least one term of one of the logs.

use raft_proto::{Index, LogPosition, Term};

use crate::storage::StorageError;

/// Returns the last position at or before `from` whose term is at most `term`. The position has term zero if
/// the log can't tell the term there, for example because it is compacted.
///
/// # Errors
/// Returns the error of `term_at`, except [`StorageError::Compacted`] and [`StorageError::Unavailable`].
pub(crate) fn last_not_above(
    from: Index,
    term: Term,
    term_at: impl Fn(Index) -> Result<Term, StorageError>,
) -> Result<LogPosition, StorageError> {
    let fitting = |index: Index| match term_at(index) {
        Ok(own) => Ok((own <= term || index.is_zero()).then_some(LogPosition::new(own, index))),
        Err(error) if error.is_gone() => Ok(Some(LogPosition::new(Term::ZERO, index))),
        Err(error) => Err(error),
    };
    // The result is usually close, so go back in doubling steps, and then bisect the last one.
    let (mut above, mut next, mut step) = (from, from, 1_u64);
    let mut found = loop {
        match fitting(next)? {
            Some(found) => break found,
            None => (above, next, step) = (next, next.minus(step), step.saturating_mul(2)),
        }
    };
    while above.since(found.index) > 1 {
        let middle = found.index.plus(above.since(found.index) / 2);
        match fitting(middle)? {
            Some(later) => found = later,
            None => above = middle,
        }
    }
    Ok(found)
}
