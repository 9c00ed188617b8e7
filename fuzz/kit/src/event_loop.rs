//! The trait that connects a user's loop to the kit.

use std::error::Error;
use std::fmt::Debug;

use bytes::Bytes;
use raft_core::{ConfChangeV2, ConfState, Index, Message, RawNode, SnapshotMetadata, Storage};

use crate::io::Io;
use crate::parts::Command;

/// An event loop around a [`RawNode`]. Implement it in your tests, for a wrapper of the server that
/// you ship. The [front page](crate) of raft-kit has an example.
///
/// The loop must be deterministic: it uses no clocks or global state, and no files, sockets or random
/// numbers but those of its [`Io`]. The kit runs its [threads](EventLoop::background).
///
/// Return the errors of the core as they are, or as the [source](Error::source) of yours, because their types
/// help to name a duty. If your errors are `Box<dyn Error + Send + Sync>`, convert them with [`boxed`].
pub trait EventLoop: Sized {
    /// The node's storage.
    type Storage: Storage;
    /// The replicated state, including the clients' sessions but not the applied index. Its default is the
    /// state of a new cluster. The kit keeps a clone for each committed entry. If your own plans have many
    /// thousands of writes, use a state that doesn't grow with them.
    type State: Clone + Debug + Default + PartialEq;

    /// Whether the loop stores its data in files. If false, nodes don't crash.
    const DURABLE: bool = true;
    /// Whether the loop detects damaged files. If false, no file is damaged.
    const CHECKSUMS: bool = true;
    /// Whether the loop handles snapshots. If false, no disk is wiped and the members don't change.
    const SNAPSHOTS: bool = true;
    /// Whether the state machine recognises repeated commands. If false, clients repeat none.
    const SESSIONS: bool = true;
    /// Whether the loop vouches for its storage at each start, as plain Raft and raft-rs do. If true, no disk
    /// is wiped, the commit index needn't be stored, and the loop may ignore all errors of `step`.
    const VOUCHES: bool = false;
    /// Whether the ids of your server's requests are unique across nodes and restarts, as UUIDs are. If true,
    /// so are the [kit's numbers](Input#request-numbers). It is true by default only for a loop that vouches,
    /// because raft-rs needs such ids for its reads.
    const UNIQUE_REQUESTS: bool = Self::VOUCHES;
    /// The number of threads that run in the [background](EventLoop::background).
    const THREADS: usize = 0;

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
    /// With background threads, it takes all their reports and passes them new work, without waiting.
    ///
    /// # Errors
    /// Returns the reason if the node must stop.
    fn work(&mut self) -> Result<(), Box<dyn Error>>;

    /// Runs one step of the background thread with this number, from 0, and returns false if the thread has
    /// nothing to do. Let a writer take a batch in one step and write it in the next, so that later writes
    /// queue up in between.
    ///
    /// The kit delays these calls while other inputs arrive. When all threads return false after a call of
    /// [`work`](EventLoop::work), each `Ready` must be durable, applied and acknowledged.
    ///
    /// # Errors
    /// Returns the reason if the node must stop. The thread may instead report it to `work`.
    fn background(&mut self, _thread: usize) -> Result<bool, Box<dyn Error>> {
        Ok(false)
    }

    /// Returns the node.
    fn node(&self) -> &RawNode<Self::Storage>;

    /// Returns a copy of the state, as of the node's applied index. The kit calls it after a start, and when
    /// no thread has work.
    fn state(&self) -> Self::State;

    /// Encodes a write of your service. It should change the result of [`query`](EventLoop::query), and its
    /// bytes must differ for each client and sequence number. Sequence numbers start at 1.
    fn command(command: Command) -> Bytes;

    /// Applies a command to a state. The kit computes the expected state at each index with it.
    /// Implement this or [`apply_at`](EventLoop::apply_at).
    fn apply(_state: &mut Self::State, _command: &Bytes) {
        panic!("implement `EventLoop::apply`, or `apply_at`")
    }

    /// Like [`apply`](EventLoop::apply), for a state that depends on the index of the entry, as a table of
    /// `raft_core::sessions` does.
    fn apply_at(state: &mut Self::State, _index: Index, command: &Bytes) {
        Self::apply(state, command);
    }

    /// Returns the [value](crate::Reply::Value) with which the loop replies to a read in this state.
    fn query(state: &Self::State) -> String;

    /// Returns the result that a client gets for a command that leads from one state to the other. If you
    /// reply to writes with a [value](crate::Reply::Value), the kit compares the two. By default it doesn't.
    fn result(_before: &Self::State, _after: &Self::State, _command: &Bytes) -> Option<String> {
        None
    }

    /// Returns the `context` with which the operator proposes a change, such as the address of the node that
    /// it adds. By default it is empty.
    fn context(_change: &ConfChangeV2) -> Bytes {
        Bytes::new()
    }

    /// Applies a committed membership change to a state. `members` is the result of `apply_conf_change`.
    /// Implement it if your state has addresses, or other facts about the members.
    fn apply_change(_state: &mut Self::State, _change: &ConfChangeV2, _members: &ConfState) {}

    /// Returns the commands in the data of an entry, for [`apply`](EventLoop::apply). Implement it if the
    /// loop proposes commands in an envelope, or several in one entry.
    fn unwrap(data: &Bytes) -> Vec<Bytes> {
        vec![data.clone()]
    }

    /// Encodes a [command](EventLoop::command) with about this number of further bytes, at most 1,100,000.
    /// Stay within the size that your service accepts. By default, all commands are small.
    fn padded(command: Command, _bytes: usize) -> Bytes {
        Self::command(command)
    }

    /// Returns the data of a snapshot of the default state. In some runs, the initial voters then begin by
    /// receiving it in an [`Input::Message`], at an index just below 256, 1,000, 2¹⁶ or 2³². By default, all
    /// runs begin at index 1.
    fn empty_snapshot(_metadata: &SnapshotMetadata) -> Option<Bytes> {
        None
    }
}

/// Converts an error that is `Send` for an [`EventLoop`], as in `server.work().map_err(boxed)`. The operator
/// `?` can't do that for a `Box<dyn Error + Send + Sync>`. The kit still recognises the error's type.
pub fn boxed(error: impl Into<Box<dyn Error + Send + Sync>>) -> Box<dyn Error> {
    error.into()
}

/// An input of an [`EventLoop`]. Ignore variants that you don't know.
///
/// # Request numbers
///
/// The number of a write or a read is never 0, and is unique only within one process, like a server's
/// counter. Other nodes get the same numbers, and so does this node after a restart. To recognise its own
/// request in an entry or a message, a loop must add a random number of its process, such as [`Io::seed`].
/// If your server's ids are unique by themselves, set [`EventLoop::UNIQUE_REQUESTS`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Input {
    /// A tick has passed.
    Tick,
    /// A message from another node has arrived.
    Message(Message),
    /// A client writes: the request's number for the [reply](Io::reply), and the
    /// [command](EventLoop::command). Propose exactly these bytes, or implement [`EventLoop::unwrap`].
    Write(u64, Bytes),
    /// A client reads: the request's number for the [reply](Io::reply). The read must be linearizable.
    Read(u64),
    /// The operator proposes a membership change on the leader. It needs no reply, and may be refused.
    Change(ConfChangeV2),
    /// A snapshot's message has arrived with the contents of [its file](Io::send_file).
    File(Message, Bytes),
}
