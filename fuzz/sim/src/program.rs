//! Simulates clusters of whole programs: a node's event loop, with the core and everything around it.
//!
//! # Testing your loop
//!
//! Implement [`EventLoop`] for your server. The kit lends it files and a network ([`Io`]), runs a [`Plan`] of
//! requests and faults, and names each [`Duty`] that the loop neglects. `raft_core::guide::fuzzing`
//! has the instructions, and `examples/counter` is the template to copy. This is the README's loop, which has
//! no files, snapshots or clients:
//!
//! ```
//! use std::error::Error;
//!
//! use raft_core::{Bytes, Config, MemoryStorage, RawNode};
//! use raft_sim::parts::Command;
//! use raft_sim::program::{self, EventLoop, Input, Io, Plan, Reply};
//!
//! struct Server {
//!     node: RawNode<MemoryStorage>,
//!     applied: Vec<String>,
//!     io: Io,
//! }
//!
//! impl EventLoop for Server {
//!     type Storage = MemoryStorage;
//!     type State = Vec<String>;
//!
//!     const DURABLE: bool = false;
//!     const SNAPSHOTS: bool = false;
//!     const SESSIONS: bool = false;
//!
//!     fn start(io: Io) -> Result<Self, Box<dyn Error>> {
//!         let storage = MemoryStorage::new_cluster(io.initial_voters());
//!         let node = RawNode::builder(Config::new(io.id(), io.seed())).start(storage)?;
//!         Ok(Server { node, applied: Vec::new(), io })
//!     }
//!     fn handle(&mut self, input: Input) -> Result<(), Box<dyn Error>> {
//!         match input {
//!             Input::Tick => self.node.tick(),
//!             Input::Message(message) => match self.node.step(message) {
//!                 Err(error) if error.is_fatal() => return Err(error.into()),
//!                 _ => {}
//!             },
//!             Input::Write(request, command) => {
//!                 let proposal = self.node.propose(command);
//!                 self.io.reply(request, if proposal.is_ok() { Reply::Unknown } else { Reply::Failed });
//!             }
//!             Input::Read(request) => self.io.reply(request, Reply::Failed),
//!             _ => {}
//!         }
//!         Ok(())
//!     }
//!     fn work(&mut self) -> Result<(), Box<dyn Error>> {
//!         let mut network = Vec::new();
//!         while self.node.has_ready() {
//!             let mut ready = self.node.ready();
//!             network.append(&mut ready.messages);
//!             self.node.storage_mut().persist(&ready)?;
//!             network.append(&mut ready.persisted_messages);
//!             for entry in &ready.committed_entries {
//!                 if let Some(data) = entry.data() {
//!                     self.applied.push(String::from_utf8_lossy(data).into_owned());
//!                 }
//!             }
//!             self.node.advance(ready)?;
//!         }
//!         network.into_iter().for_each(|message| self.io.send(message));
//!         Ok(())
//!     }
//!     fn node(&self) -> &RawNode<MemoryStorage> {
//!         &self.node
//!     }
//!     fn state(&self) -> Vec<String> {
//!         self.applied.clone()
//!     }
//!     fn command(command: Command) -> Bytes {
//!         format!("{} {}", command.client, command.sequence).into()
//!     }
//!     fn apply(state: &mut Vec<String>, command: &Bytes) {
//!         state.push(String::from_utf8_lossy(command).into_owned());
//!     }
//!     fn query(state: &Vec<String>) -> String {
//!         state.len().to_string()
//!     }
//! }
//!
//! // In a fuzz target:
//! program::fuzz::<Server>(b"any bytes");
//! // In tests:
//! program::replay::<Server>("seed 7, elect, write leader, isolate leader, elect, write leader");
//! Plan::from_seed(1).run::<Server>().unwrap();
//! // With the feature `proptest`:
//! # #[cfg(feature = "proptest")]
//! proptest::proptest!(proptest::test_runner::Config::with_cases(3), |(plan in program::plans())| {
//!     plan.run::<Server>()?;
//! });
//! ```
//!
//! # Scripting a cluster
//!
//! [`Cluster`] is the simulated network and clock below that kit. A test that scripts each fault itself, such
//! as one with several groups, can run any [`Program`] on it. That checks no duties.

mod cluster;
mod hardware;
mod kit;
mod legacy;

pub use cluster::{Cluster, Traffic};
pub use hardware::{Event, Flight, Hardware};
#[cfg(feature = "proptest")]
pub use kit::plans;
pub use kit::{Duty, EventLoop, File, Finding, Input, Io, Plan, Reply, Store, Summary, fuzz, replay};
#[allow(deprecated)]
pub use legacy::{Service, run, run_bytes};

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
