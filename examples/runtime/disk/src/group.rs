//! The number of a group.

use std::fmt;

/// The number of a Raft group: a log and a state machine with members, elections and a leader of their own.
///
/// Every node has the group zero, which is the default. A service with a single group never needs this type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u64);

impl GroupId {
    /// The group that every node has.
    pub const FIRST: GroupId = GroupId(0);
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
