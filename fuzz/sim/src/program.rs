//! Simulates clusters of whole programs: a node's event loop, with the core and everything around it.
//!
//! ```text
//!   ticks, messages, finished disk writes ──► Program ──► messages to send, data to store, applied commands
//! ```
//!
//! Implement [`Program`] for your node. A [`Cluster`] then runs several of them on a simulated network with
//! simulated disks and clocks. Tests decide what happens, as in `fuzz/sim/testsuite/tests/it/course`, and the
//! cluster checks that all nodes apply the same commands in the same order.
//!
//! If you also implement [`Service`], [`run`] sends requests to the nodes, makes random faults, and checks
//! the answers. [`run_bytes`] lets a fuzzer choose the requests and the faults.
//! `fuzz/sim/testsuite/tests/it/program.rs` has a small event loop to copy.

mod cluster;
mod from_bytes;
mod hardware;
mod service;

pub use cluster::{Cluster, Traffic};
pub use from_bytes::run_bytes;
pub use hardware::{Event, Flight, Hardware};
pub use service::{Service, run};

use bytes::Bytes;
use raft_core::{Index, Message, NodeId};

/// A node's whole program. It has no threads, sockets, files or clocks of its own. Its only source of random
/// numbers is the seed.
pub trait Program: Sized {
    /// The node's disk, which outlives the program.
    type Disk;
    /// A write to the disk.
    type Write;

    /// Starts the program from its disk.
    ///
    /// # Errors
    /// Returns the reason if the program can't start.
    fn start(id: NodeId, disk: &Self::Disk, seed: u64) -> Result<Self, String>;

    /// Counts a tick.
    fn tick(&mut self);

    /// Handles a message from another node.
    fn step(&mut self, message: Message);

    /// Returns what to do next, or `None` until the next input.
    ///
    /// # Errors
    /// Returns the reason if the program can't continue.
    fn work(&mut self) -> Result<Option<Work<Self::Write>>, String>;

    /// Changes the contents of the disk, all or nothing. The program may have crashed in the meantime.
    ///
    /// # Errors
    /// Returns the reason if the write doesn't fit the contents.
    fn write(disk: &Self::Disk, write: &Self::Write) -> Result<(), String>;

    /// Handles that a write is durable.
    ///
    /// # Errors
    /// Returns the reason if the program can't continue.
    fn persisted(&mut self, write: Self::Write) -> Result<(), String>;
}

/// The work that a program asks for.
#[derive(Debug)]
pub struct Work<W> {
    /// Messages to send at once.
    pub messages: Vec<Message>,
    /// Data to store.
    pub write: Option<DiskWrite<W>>,
    /// The index up to which a snapshot has replaced the state machine.
    pub restored: Option<Index>,
    /// The commands that were applied after that, in order.
    pub applied: Vec<(Index, Bytes)>,
}

/// Data to store. Writes finish in order, and a crash loses those that haven't finished.
#[derive(Debug)]
pub struct DiskWrite<W> {
    /// The data.
    pub write: W,
    /// Messages to send when the data is durable.
    pub messages: Vec<Message>,
}
