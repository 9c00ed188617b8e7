//! Decides which version of commands a leader may write while the nodes are updated one by one.

use std::collections::BTreeMap;

use raft_proto::NodeId;

use crate::address_book::FIRST_VERSION;

/// The formats that a group may write to its log: see [`Driver::formats`](super::Driver::formats).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Formats {
    pub(super) commands: u32,
    pub(super) stamps: bool,
}

/// The versions of commands that the nodes know, as they said when they connected last.
#[derive(Debug, Default)]
pub(super) struct Versions {
    told: BTreeMap<NodeId, u32>,
    /// The version of a node that has not connected, if it is later than the first.
    pub(super) assumed: u32,
    /// Whether members that have never connected are left out.
    pub(super) ignores_absent: bool,
    /// Whether each upgrade needs a confirmation.
    pub(super) is_manual: bool,
    /// The formats of the first group, if this is another one.
    pub(super) limit: Option<Formats>,
}

impl Versions {
    /// Notes what a node says. Returns whether that is new.
    pub(super) fn told(&mut self, id: NodeId, version: u32) -> bool {
        self.told.insert(id, version) != Some(version)
    }

    /// Returns the latest version that all these nodes know.
    pub(super) fn common(&self, nodes: impl IntoIterator<Item = NodeId>) -> u32 {
        let assumed = self.assumed.max(FIRST_VERSION);
        let known = nodes.into_iter().map(|id| self.told.get(&id).copied().unwrap_or(assumed));
        known.min().unwrap_or(FIRST_VERSION)
    }

    /// Returns the latest version that a node knows, if it has said so.
    pub(super) fn of(&self, id: NodeId) -> Option<u32> {
        self.told.get(&id).copied()
    }

    /// Returns whether a node has said that it doesn't know this version.
    pub(super) fn lacks(&self, id: NodeId, version: u32) -> bool {
        self.told.get(&id).is_some_and(|known| *known < version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_node_decides() {
        let id = |id| NodeId::new(id).unwrap();
        let mut versions = Versions::default();
        assert_eq!(versions.common([]), 1);
        assert!(versions.told(id(1), 3));
        assert_eq!(versions.common([id(1)]), 3);
        assert_eq!(versions.common([id(1), id(2)]), 1, "node 2 has said nothing");
        assert!(!versions.lacks(id(2), 3));
        assert!(versions.told(id(2), 2));
        assert!(versions.lacks(id(2), 3));
        assert_eq!(versions.common([id(1), id(2)]), 2);
        assert!(versions.told(id(2), 1), "it runs the earlier program again");
        assert!(!versions.told(id(2), 1));
        assert_eq!(versions.common([id(1), id(2)]), 1);
        versions.assumed = 2;
        assert_eq!([2, 3].map(|other| versions.common([id(1), id(other)])), [1, 2]);
    }
}
