//! The events for the event loop, except for those from other nodes.

use std::sync::Arc;

use raft_driver::disk::Need;
use raft_driver::driver::StoredSnapshot;
use raft_driver::health::NodeHealth;
use raft_driver::{GroupId, Machine};
use raft_proto::Snapshot;
use tokio::sync::oneshot;

use super::error::StartError;
use super::group::Group;
use super::request::Request;
use super::shared_group::SharedGroup;

/// A group's data is durable up to the write with this number. Includes a received snapshot, if there was
/// one.
pub(super) type Persisted = (GroupId, u64, Option<StoredSnapshot>);

/// An event for the node.
pub(super) enum Input<M: Machine> {
    /// A request to a group.
    Request(GroupId, Request<M>),
    /// Another group of this node.
    Start(Box<Group<M>>, oneshot::Sender<Result<(), StartError>>),
    /// A request for the running groups.
    Groups(oneshot::Sender<Vec<Arc<SharedGroup<M>>>>),
    /// The disk thread has written data.
    Persisted(Vec<Persisted>),
    /// The disk has become full, or has space again.
    DiskFull(bool),
    /// A group must replace damaged data by a snapshot.
    Heal(Need),
    /// A group's applier has a report for which its driver waits.
    Applied(GroupId),
    /// Another thread of the node has failed.
    Failed(String),
    /// A snapshot of a group's state machine is complete, or failed.
    SnapshotMade(GroupId, Result<Snapshot, String>),
    /// A request for the health of all groups.
    Health(oneshot::Sender<NodeHealth>),
    Stop,
}
