//! The notice that a group falls asleep.

use raft_proto::{Index, Term};

/// Tells the members that the leader of this term stops its clock, and has entries up to this index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sleep {
    /// The leader's term.
    pub term: Term,
    /// The last index, which is committed.
    pub last: Index,
}
