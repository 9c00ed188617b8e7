//! The health of a node, and of a cluster.
//!
//! A node is healthy if it makes progress: it has a leader that commits entries and confirms reads, it stores
//! what is committed, and its state machine applies that. Replies to heartbeats aren't enough.
//!
//! With raft-host, call `Host::health` and `Host::cluster_health`. In a loop of your own, collect
//! [`Node::health`](crate::Node::health) from all nodes that respond, and pass the results to
//! [`ClusterHealth::of`].
//!
//! # Limits
//!
//! - A disk, a link or a state machine is only found to be stuck while an entry waits for it.
//! - A follower learns from its leader that it lags or isn't heard.
//! - A link between two followers is judged by its connections.
//! - The result describes one moment, and reserves nothing. Two operators can each be told that their node
//!   can be stopped.

mod cluster;
mod links;
mod node;
mod problem;
pub(crate) mod sync_times;

pub use cluster::{ClusterHealth, MemberHealth};
pub(crate) use links::Links;
pub use node::NodeHealth;
pub(crate) use node::{GroupView, PeerView, found_by_leader};
pub use problem::{Problem, ProblemKind};

/// The maximum number of election timeouts for which a node can report that it is healthy while an entry
/// waits for a part that has failed.
pub const DETECTION_TIMEOUTS: u32 = 8;
