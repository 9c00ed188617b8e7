//! The settings of a driver, and the work that it asks for.

use raft_core::{Config, RoleKind};
use raft_disk::{GroupId, Uid, WriteBatch};
use raft_proto::{Message, NodeId, Term};
use slog::Logger;

use crate::parts::forwarding::OutputMemory;

/// A node's role, term and leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct View {
    /// The role.
    pub role: RoleKind,
    /// The current term.
    pub term: Term,
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
}

/// Messages to send and data to store. Send the messages first, because they don't wait for the disk.
#[derive(Debug)]
pub(crate) struct Work {
    /// The messages to send now.
    pub messages: Vec<Message>,
    /// The data to store.
    pub write: Option<DiskWrite>,
}

/// Data to make durable, before [`Driver::written`](super::Driver::written).
#[derive(Debug)]
pub struct DiskWrite {
    /// The number to acknowledge. Writes must become durable in this order.
    pub number: u64,
    /// The data. If it includes a snapshot, restore the state machine from it.
    pub batch: WriteBatch,
    /// Whether the data must reach the disk before the messages are sent. See
    /// [`Ready::must_sync`](raft_core::Ready::must_sync).
    pub sync: bool,
    /// The messages to send when the data is durable.
    pub messages: Vec<Message>,
}

/// Settings of a driver.
#[derive(Clone, Debug)]
pub(crate) struct DriverOptions {
    /// The group.
    pub group: GroupId,
    /// The core's settings. The driver sets `applied` itself, and relies on `async_writes`.
    pub config: Config,
    /// The identity of this node's data directory.
    pub directory: Uid,
    /// The number of entries after which to make a snapshot. If the last one had more than 16 MiB, the next
    /// one waits until the log has grown by as much, but for at most 100 times as many entries.
    pub snapshot_every: u64,
    /// The core's setting of that name.
    pub commit_on_followers: bool,
    /// The memory for the outputs of forwarded writes, which all groups of the node share.
    pub output_memory: OutputMemory,
    /// Receives the log lines. The level `debug` traces every write.
    pub log: Logger,
}
