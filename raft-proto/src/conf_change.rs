//! Membership changes (thesis §4), as stored in log entries.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::NodeId;

/// The effect of a membership change on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ConfChangeKind {
    /// Makes the node a voter: a new member, or a learner that is promoted.
    #[default]
    AddVoter,
    /// Removes the node.
    Remove,
    /// Leaves the node's membership as it is. The application may have changed its own data about the node,
    /// such as an address.
    Update,
    /// Makes the node a learner, which receives the log but doesn't vote (thesis §4.2.1).
    AddLearner,
}

/// One step of a membership change. A step without a node (`None`, zero on the wire) does nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ConfChangeSingle {
    /// The effect on the node.
    pub kind: ConfChangeKind,
    /// The node.
    pub node: Option<NodeId>,
}

/// How a membership change passes through a joint configuration (thesis §4.3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfChangeTransition {
    /// Changes the configuration in a single step if that is safe. Otherwise it acts like
    /// [`JointImplicit`](ConfChangeTransition::JointImplicit).
    #[default]
    Auto,
    /// Always enters a joint configuration, which the leader leaves automatically.
    JointImplicit,
    /// Always enters a joint configuration. The application leaves it by proposing an empty change.
    JointExplicit,
}

/// A membership change of one node, in the older format of `raftpb`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ConfChange {
    /// A number for the application's use. The core ignores it.
    pub id: u64,
    /// The effect on the node.
    pub kind: ConfChangeKind,
    /// The node. If it is `None` (zero on the wire), the change does nothing.
    pub node: Option<NodeId>,
    /// Bytes for the application's use, such as an address.
    pub context: Bytes,
}

impl ConfChange {
    /// Converts the change to the newer format.
    pub fn to_v2(&self) -> ConfChangeV2 {
        ConfChangeV2 {
            transition: ConfChangeTransition::Auto,
            changes: Vec::from([ConfChangeSingle { kind: self.kind, node: self.node }]),
            context: self.context.clone(),
        }
    }
}

/// A membership change of any number of nodes. Without steps, and with [`ConfChangeTransition::Auto`], it
/// leaves the joint configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ConfChangeV2 {
    /// How the change passes through a joint configuration.
    pub transition: ConfChangeTransition,
    /// The steps, in order.
    pub changes: Vec<ConfChangeSingle>,
    /// Bytes for the application's use.
    pub context: Bytes,
}

impl ConfChangeV2 {
    /// Returns a change that makes `node` a voter: a new member, or a learner that is promoted.
    ///
    /// ```
    /// use raft_proto::{ConfChangeV2, NodeId};
    ///
    /// let change = ConfChangeV2::add_voter(NodeId::new(4).unwrap());
    /// // With data for the application, such as the address of the new node:
    /// let change = ConfChangeV2 { context: "10.0.0.4:7100".into(), ..change };
    /// ```
    pub fn add_voter(node: NodeId) -> ConfChangeV2 {
        ConfChangeV2::single(ConfChangeKind::AddVoter, node)
    }

    /// Returns a change that makes `node` a learner, which receives the log but doesn't vote: a new member,
    /// or a voter that is demoted.
    pub fn add_learner(node: NodeId) -> ConfChangeV2 {
        ConfChangeV2::single(ConfChangeKind::AddLearner, node)
    }

    /// Returns a change that removes `node` from the cluster.
    pub fn remove(node: NodeId) -> ConfChangeV2 {
        ConfChangeV2::single(ConfChangeKind::Remove, node)
    }

    fn single(kind: ConfChangeKind, node: NodeId) -> ConfChangeV2 {
        let changes = Vec::from([ConfChangeSingle { kind, node: Some(node) }]);
        ConfChangeV2 { changes, ..ConfChangeV2::default() }
    }
}
