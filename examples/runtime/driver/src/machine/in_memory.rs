//! The trait for a state machine in memory.

use std::io::{self, Read, Write};

use bytes::Bytes;
use raft_proto::Index;

use super::codec::Codec;

/// Writes a snapshot of a state machine. It may run on another thread, while the state machine continues.
pub type WriteSnapshot = Box<dyn FnOnce(&mut dyn Write) -> io::Result<()> + Send>;

/// The state that is replicated, and the commands that change it.
///
/// The state lives in memory. At each start, the node restores it from the latest snapshot and applies the
/// later commands again. If your state is in a file or a database, implement
/// [`DurableMachine`](crate::DurableMachine) instead, or those commands take effect twice.
///
/// All nodes apply the same commands in the same order, so applying them must have the same result
/// everywhere. Don't use clocks, random numbers, or the order of a `HashMap`.
///
/// ```
/// # extern crate raft_driver as raft_host;
/// use std::io::{self, Read, Write};
///
/// use bytes::Bytes;
/// use raft_host::{Index, StateMachine, WriteSnapshot};
///
/// #[derive(Default)]
/// struct Counter(u64);
///
/// impl StateMachine for Counter {
///     type Output = u64;
///
///     fn apply(&mut self, _: Index, _: &Bytes) -> u64 {
///         self.0 += 1;
///         self.0
///     }
///
///     fn snapshot(&mut self) -> WriteSnapshot {
///         let count = self.0;
///         Box::new(move |to| to.write_all(&count.to_be_bytes()))
///     }
///
///     fn restore(from: &mut dyn Read) -> io::Result<Counter> {
///         let mut count = [0; 8];
///         from.read_exact(&mut count)?;
///         Ok(Counter(u64::from_be_bytes(count)))
///     }
/// }
/// ```
pub trait StateMachine: Sized + Send + Sync + 'static {
    /// The answer to a command.
    type Output: Send + 'static;

    /// The latest version of commands that this program knows. Raise it by one when you add a kind of
    /// command, or change the effect of one.
    ///
    /// While a cluster is updated node by node, its nodes know different versions, and a node stops at a
    /// command that it doesn't know. So encode a new command only if `Host::command_version` has reached its
    /// version. That happens soon after the last member was updated, and stays so. Until then, commands of
    /// earlier versions must leave a state whose snapshot the earlier program can read.
    /// From then on, the earlier program refuses to run; `Host::hold_upgrade` delays that moment.
    ///
    /// ```
    /// # extern crate raft_driver as raft_host;
    /// # use std::io::{self, Read};
    /// # use bytes::Bytes;
    /// # use raft_host::{Index, StateMachine, WriteSnapshot};
    /// # struct Counter(u64);
    /// impl StateMachine for Counter {
    ///     /// Version 2 brought the command "add", followed by a number.
    ///     const COMMAND_VERSION: u32 = 2;
    /// #   type Output = u64;
    /// #   fn apply(&mut self, _: Index, _: &Bytes) -> u64 { self.0 }
    /// #   fn snapshot(&mut self) -> WriteSnapshot { Box::new(|_| Ok(())) }
    /// #   fn restore(_: &mut dyn Read) -> io::Result<Counter> { Ok(Counter(0)) }
    ///     // ...
    /// }
    ///
    /// /// Encodes the command, given the result of `command_version`.
    /// fn add(version: u32, number: u8) -> Result<Vec<u8>, &'static str> {
    ///     if version < 2 {
    ///         return Err("not possible until all nodes are updated");
    ///     }
    ///     Ok([b"add", &[number][..]].concat())
    /// }
    /// ```
    const COMMAND_VERSION: u32 = 1;

    /// The encoding in which the node stores each client's last output. Set it to use `Host::write_once`.
    const OUTPUT_CODEC: Option<Codec<Self::Output>> = None;

    /// The version of [`digest`](StateMachine::digest). Raise it whenever the same state gives other bytes.
    /// Nodes compare digests only if this and `COMMAND_VERSION` are equal, so an upgrade stops none.
    const DIGEST_VERSION: u32 = 1;

    /// Checks that this version of the program can apply a command. The result must not depend on the state.
    ///
    /// A command isn't proposed if this refuses it on the caller's node or on the leader. If a leader with a
    /// later version has proposed it, this node stops before it applies the command, until it is upgraded.
    /// A panic counts as a refusal, unless the program is built with `panic = "abort"`.
    ///
    /// Refuse all commands that you don't know, so that a node which isn't updated never skips one. See
    /// [`COMMAND_VERSION`](StateMachine::COMMAND_VERSION) for the way to add a kind of command.
    ///
    /// # Errors
    /// Returns the reason if the command may be valid for a later version.
    fn check(&self, command: &Bytes) -> Result<(), String> {
        let _ = command;
        Ok(())
    }

    /// Applies a committed command. `index` is its position in the log and grows with each command.
    ///
    /// A `Host` calls this on a separate thread. A slow command delays the later commands and the reads of
    /// its group, but no heartbeat or vote.
    ///
    /// Every node must come to the same result, so an invalid command is a result like any other. If the node
    /// itself can't continue, end the process.
    ///
    /// Copy what you keep: `command` may share its memory with other commands.
    fn apply(&mut self, index: Index, command: &Bytes) -> Self::Output;

    /// Returns a function that writes the current state. No command is applied until this returns, so return
    /// quickly: copy a small state, or share a large one.
    fn snapshot(&mut self) -> WriteSnapshot;

    /// Returns a function that writes bytes which identify the current state: its contents, or a checksum
    /// that you maintain. The nodes hash them at the same index, and a
    /// node stops if a majority has another hash. The default offers no digest.
    ///
    /// **Equal states must give equal bytes**, also after a [`restore`](StateMachine::restore). If that holds
    /// for your snapshots, return `Some(self.snapshot())`. Return quickly: the function may run on another
    /// thread while further commands are applied.
    fn digest(&mut self) -> Option<WriteSnapshot> {
        None
    }

    /// Reads a state that [`snapshot`](StateMachine::snapshot) has written, perhaps on another node.
    ///
    /// # Errors
    /// Returns an error if the state can't be read. The node then stops.
    fn restore(from: &mut dyn Read) -> io::Result<Self>;
}
