//! The events for the event loop, except for those from other nodes.

use std::sync::Arc;

use raft_driver::GroupId;
use raft_driver::health::NodeHealth;
use raft_driver::internal::{AnyRequest, Attempt, Group, HostEvent, oneshot};
use raft_driver::node::StartError;
use tokio::time::Instant;

use super::shared_group::SharedGroup;

/// An event for the node.
pub(crate) enum LoopInput {
    Event(HostEvent),
    Request(AnyRequest),
    /// A write, and its deadline.
    Write(GroupId, Attempt, Instant),
    /// A request has got its answer from another task.
    Answered,
    /// Another group of this node.
    Start(Box<Group>, Arc<SharedGroup>, oneshot::Sender<Result<(), StartError>>),
    /// A request for the running groups.
    Groups(oneshot::Sender<Vec<Arc<SharedGroup>>>),
    /// Another thread of the node has failed.
    Failed(String),
    /// A request for the health of all groups.
    Health(oneshot::Sender<NodeHealth>),
    Stop,
}
