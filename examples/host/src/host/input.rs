//! The events for the event loop, except for those from other nodes.

use std::sync::Arc;

use raft_driver::health::NodeHealth;
use raft_driver::internal::{Attempt, Event, Group};
use raft_driver::node::{Request, StartError};
use raft_driver::{GroupId, Machine};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::shared_group::SharedGroup;

/// An event for the node.
pub(crate) enum Input<M: Machine> {
    Event(Event<M>),
    Request(Request<M>),
    /// A write, and its deadline.
    Write(GroupId, Attempt<M::Output>, Instant),
    /// A request has got its answer from another task.
    Answered,
    /// Another group of this node.
    Start(Box<Group<M>>, Arc<SharedGroup<M>>, oneshot::Sender<Result<(), StartError>>),
    /// A request for the running groups.
    Groups(oneshot::Sender<Vec<Arc<SharedGroup<M>>>>),
    /// Another thread of the node has failed.
    Failed(String),
    /// A request for the health of all groups.
    Health(oneshot::Sender<NodeHealth>),
    Stop,
}
