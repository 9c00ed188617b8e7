//! The queries of the core that several parts need.

use raft_core::{RawNode, RoleKind, Storage};
use raft_proto::NodeId;

/// The number of election timeouts after which a silent node counts as gone.
pub(crate) const SILENT_TIMEOUTS: u64 = 2;

pub(crate) trait RaftExt {
    fn leads(&self) -> bool;

    /// Returns the number of ticks in this many election timeouts.
    fn timeouts(&self, count: u64) -> u64;

    /// Returns the leader, unless that is this node.
    fn other_leader(&self) -> Option<NodeId>;

    /// Returns the leader, unless it has been silent for long. The core of a node that can't campaign keeps
    /// its leader forever.
    fn active_leader(&self) -> Option<NodeId>;
}

impl<S: Storage> RaftExt for RawNode<S> {
    fn leads(&self) -> bool {
        self.role() == RoleKind::Leader
    }

    fn timeouts(&self, count: u64) -> u64 {
        u64::from(self.inspect().config().election_ticks).saturating_mul(count)
    }

    fn other_leader(&self) -> Option<NodeId> {
        self.leader().filter(|leader| *leader != self.id())
    }

    fn active_leader(&self) -> Option<NodeId> {
        let silence = || u64::from(self.inspect().basic_status().election_elapsed);
        self.leader().filter(|id| *id == self.id() || silence() <= self.timeouts(SILENT_TIMEOUTS))
    }
}
