//! The events for the event loop, except for those from other nodes.

use std::sync::Arc;

use raft_driver::driver::Status;
use raft_driver::health::NodeHealth;
use raft_driver::internal::{Group, Written};
use raft_driver::node::{Done, StartError};
use raft_driver::{GroupId, Machine};
use tokio::sync::oneshot;

use super::request::Request;
use super::shared_group::SharedGroup;

/// An event for the node.
pub(crate) enum Input<M: Machine> {
    /// A request to a group.
    Request(GroupId, Request<M>),
    Task(Box<raft_driver::node::Request<M>>),
    /// A request of the node has got its answer from another task.
    Answered,
    /// Another group of this node.
    Start(Box<Group<M>>, Arc<SharedGroup<M>>, oneshot::Sender<Result<(), StartError>>),
    /// A request for the running groups.
    Groups(oneshot::Sender<Vec<Arc<SharedGroup<M>>>>),
    /// The disk thread has written data.
    Written(Box<Written>),
    /// A group's applier has a report for which its driver waits.
    Applied(GroupId),
    /// Another thread of the node has failed.
    Failed(String),
    /// A worker has run a job.
    Done(Box<Done>),
    Status(GroupId, oneshot::Sender<Option<Status>>),
    /// A request for the health of all groups.
    Health(oneshot::Sender<NodeHealth>),
    Stop,
}
