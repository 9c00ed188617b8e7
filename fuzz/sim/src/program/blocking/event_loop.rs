//! The trait that connects a user's loop to the kit.

use std::error::Error;
use std::fmt::Debug;

use bytes::Bytes;
use raft_core::{ConfChangeV2, Message, RawNode, Storage};

use super::io::Io;
use crate::parts::Command;

/// A blocking event loop around a [`RawNode`]. Implement it in your tests, for a wrapper of the server that
/// you ship. The [module documentation](crate::program) has an example.
///
/// The loop must be deterministic: it uses no threads, clocks or global state, and no files, sockets or
/// random numbers but those of its [`Io`].
pub trait EventLoop: Sized {
    /// The node's storage.
    type Storage: Storage;
    /// The replicated state, including the clients' sessions but not the applied index. Its default is the
    /// state of a new cluster.
    type State: Clone + Debug + Default + PartialEq;

    /// Whether the loop stores its data in files. If false, nodes don't crash.
    const DURABLE: bool = true;
    /// Whether the loop detects damaged files. If false, no file is damaged.
    const CHECKSUMS: bool = true;
    /// Whether the loop handles snapshots. If false, no disk is wiped and the members don't change.
    const SNAPSHOTS: bool = true;
    /// Whether the state machine recognises repeated commands. If false, clients repeat none.
    const SESSIONS: bool = true;

    /// Starts the node from the files in `io`. The kit also calls this on copies of the files, to see what
    /// a crash would leave.
    ///
    /// # Errors
    /// Returns the reason if the node can't start.
    fn start(io: Io) -> Result<Self, Box<dyn Error>>;

    /// Passes an input to the node. Several inputs may precede a call of [`work`](EventLoop::work).
    ///
    /// # Errors
    /// Returns the reason if the node must stop.
    fn handle(&mut self, input: Input) -> Result<(), Box<dyn Error>>;

    /// Processes the node's `Ready`s completely: sends, writes, syncs, applies and advances. It may be empty
    /// if [`start`](EventLoop::start) and [`handle`](EventLoop::handle) do that.
    ///
    /// # Errors
    /// Returns the reason if the node must stop.
    fn work(&mut self) -> Result<(), Box<dyn Error>>;

    /// Returns the node.
    fn node(&self) -> &RawNode<Self::Storage>;

    /// Returns a copy of the state, as of the node's applied index.
    fn state(&self) -> Self::State;

    /// Encodes a write of your service. It should change the result of [`query`](EventLoop::query), and its
    /// bytes must differ for each client and sequence number. Sequence numbers start at 1.
    fn command(command: Command) -> Bytes;

    /// Applies a command to a state. The kit computes the expected state at each index with it.
    fn apply(state: &mut Self::State, command: &Bytes);

    /// Returns the [value](super::Reply::Value) with which the loop replies to a read in this state.
    fn query(state: &Self::State) -> String;
}

/// An input of an [`EventLoop`]. Ignore variants that you don't know.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Input {
    /// A tick has passed.
    Tick,
    /// A message from another node has arrived.
    Message(Message),
    /// A client writes: the request's number for the [reply](Io::reply), and the
    /// [command](EventLoop::command). Propose exactly these bytes.
    Write(u64, Bytes),
    /// A client reads: the request's number for the [reply](Io::reply). The read must be linearizable.
    Read(u64),
    /// The operator proposes a membership change on the leader. It needs no reply, and may be refused.
    Change(ConfChangeV2),
}
