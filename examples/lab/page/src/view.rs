//! The state of a cluster as a stream of frames, for pages and tools that show a cluster at work.
//!
//! `GET /watch` sends a [`Frame`] as JSON about ten times a second. It describes a whole cluster:
//!
//! ```json
//! {
//!   "at": 12.345,
//!   "tick_ms": 100,
//!   "nodes": [{
//!     "state": "running", "id": 1, "role": "leader", "term": 3, "vote": 1, "leader": 1,
//!     "first": 1, "last": 9, "durable": 9, "commit": 8, "applied": 8, "snapshot": 0,
//!     "terms": [[1, 1], [8, 3]], "election": null
//!   }],
//!   "messages": [{
//!     "id": 7, "from": 1, "to": 2, "kind": "AppendEntries", "term": 3, "text": "entries 8–9, commit 7",
//!     "sent": 12.301, "arrives": 12.302
//!   }],
//!   "events": [{ "at": 12.1, "node": 1, "kind": "leader", "text": "became leader in term 3" }],
//!   "writes": { "per_second": 120.0, "p50_ms": 1.2, "p99_ms": 4.0 }
//! }
//! ```
//!
//! A node has all fields of [`Status`], of which the example shows a part. Later versions may add fields and
//! kinds, so ignore those that you don't know. All times are in seconds since the start of the source.
//!
//! [`events_between`] derives the events from two states of a node, and [`Message::new`] describes a message
//! of the core. Any source that runs the core can use them to make frames.

mod describe;
mod events;

pub use raft_status::Status;
use serde::{Deserialize, Serialize};

pub use events::{event_of, events_between};

/// The state of a cluster, with everything that happened since the previous frame.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Frame {
    /// The time of the frame.
    pub at: f64,
    /// The length of a tick, in which election timers count.
    pub tick_ms: u64,
    /// The nodes, in the order of their ids.
    pub nodes: Vec<Node>,
    /// Messages between nodes. A busy cluster sends more than anyone can see, so these are samples. Votes,
    /// transfers and snapshots are always included.
    pub messages: Vec<Message>,
    /// Everything that a timeline shows.
    pub events: Vec<Event>,
    /// The clients' writes in the last second. `None` if they aren't known.
    pub writes: Option<Writes>,
}

/// A node and its state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    /// Whether the node runs.
    pub state: NodeState,
    /// The node's last known status. Its role is empty if the node has never responded.
    #[serde(flatten)]
    pub status: Status,
}

/// Whether a node runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// The node runs and responds.
    Running,
    /// The process is suspended.
    Paused,
    /// The process has ended. Its data is kept.
    Stopped,
    /// The process has ended, and its data is deleted.
    Wiped,
    /// The node doesn't respond, for an unknown reason.
    #[default]
    Unreachable,
}

/// A message from one node to another.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Message {
    /// Identifies the message among those of this source. A later message may have a lower id.
    pub id: u64,
    /// The sender.
    pub from: u64,
    /// The receiver.
    pub to: u64,
    /// The name of the RPC, such as `AppendEntries`: see [`Body::name`](raft_proto::Body::name).
    pub kind: String,
    /// The sender's term.
    pub term: u64,
    /// The contents in a few words.
    pub text: String,
    /// The time at which the sender sent it.
    pub sent: f64,
    /// The time at which the receiver got it. `None` if it was lost or is still in flight. In the second
    /// case, a later frame repeats the message with this time.
    pub arrives: Option<f64>,
}

/// An entry of the timeline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// The time at which it happened.
    pub at: f64,
    /// The node to which it happened. `None` if it concerns several.
    pub node: Option<u64>,
    /// The kind.
    pub kind: EventKind,
    /// The event in a few words, without the node: `became leader in term 3`.
    pub text: String,
}

/// The kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EventKind {
    /// A node campaigns, or a leader stepped down.
    Election,
    /// A node became leader.
    Leader,
    /// The configuration changed.
    Membership,
    /// A node made or received a snapshot.
    Snapshot,
    /// A leader transfers leadership.
    Transfer,
    /// A fault began or ended.
    Fault,
    /// A node stopped, or runs again.
    Crash,
    /// A client's write.
    Write,
    /// An intervention in the lab can't be carried out.
    Refusal,
}

/// The clients' writes in the last second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Writes {
    /// The number of writes that were committed.
    pub per_second: f64,
    /// The median latency in milliseconds.
    pub p50_ms: f64,
    /// The latency in milliseconds that 99 % of the writes didn't exceed.
    pub p99_ms: f64,
}
