//! The name of one group on one node.

use std::fmt;

use raft_disk::GroupId;
use raft_proto::NodeId;

/// A node, and the number of one of its groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) id: NodeId,
    pub(super) group: usize,
}

impl Place {
    pub(super) fn new(id: NodeId, group: GroupId) -> Place {
        Place { id, group: group.0 as usize }
    }

    pub(super) fn group_id(self) -> GroupId {
        GroupId(self.group as u64)
    }

    /// Returns the same group on another node.
    pub(super) fn on(self, id: NodeId) -> Place {
        Place { id, ..self }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.group {
            0 => write!(f, "node {}", self.id),
            group => write!(f, "node {} (group {group})", self.id),
        }
    }
}
