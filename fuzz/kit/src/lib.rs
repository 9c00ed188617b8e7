//! Tests and fuzzes your event loop around a `RawNode`.
//!
//! Implement [`EventLoop`] for your server, and call [`test()`] or [`fuzz()`]. The kit lends the server files
//! and a network ([`Io`]), runs a [`Plan`] of requests and faults, and names each [`Duty`] that the loop
//! neglects. `raft_core::guide::fuzzing` has the instructions, and `raft_core::guide::durable_loop` the
//! template to copy. This is the README's loop, which has no files, snapshots or clients:
//!
//! ```
//! use std::error::Error;
//!
//! use raft_core::{Bytes, Committed, Config, MemoryStorage, RawNode};
//! use raft_kit::{Command, EventLoop, Input, Io, Reply};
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
//!             for committed in ready.committed() {
//!                 match committed {
//!                     Committed::Entry(entry) => {
//!                         entry.data().inspect(|command| Self::apply(&mut self.applied, command));
//!                     }
//!                     Committed::Snapshot(_) => return Err("this loop has no snapshots".into()),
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
//! raft_kit::fuzz::<Server>(b"any bytes");
//! // In tests:
//! raft_kit::replay::<Server>("seed 7, elect, write leader, isolate leader, elect, write leader");
//! raft_kit::test::<Server>(0..3);
//! // With the feature `proptest`:
//! # #[cfg(feature = "proptest")]
//! proptest::proptest!(proptest::test_runner::Config::with_cases(3), |(plan in raft_kit::plans())| {
//!     plan.run::<Server>()?;
//! });
//! ```

// raft-sim shares the hidden modules.
mod checked;
mod clients;
mod cluster;
mod contents;
mod contract;
mod duty;
mod episodes;
mod event_loop;
mod evidence;
mod file;
mod files;
mod finding;
mod guard;
#[doc(hidden)]
pub mod hash;
mod high_start;
mod history;
mod io;
#[doc(hidden)]
pub mod members;
mod monitor;
mod pages;
#[doc(hidden)]
pub mod parts;
mod plan;
mod process;
#[doc(hidden)]
pub mod random;
mod recorder;
mod restart;
mod run;
mod search;
mod store;
mod threads;
mod turn;
mod view;

pub use clients::Summary;
pub use duty::Duty;
pub use episodes::mutate;
#[cfg(feature = "proptest")]
pub use episodes::plans;
pub use event_loop::{EventLoop, Input, boxed};
pub use file::File;
pub use finding::Finding;
#[doc(hidden)]
pub use guard::{last_panic, quietly};
pub use io::Io;
#[doc(inline)]
pub use parts::Command;
pub use plan::Plan;
pub use recorder::Reply;
pub use search::{fuzz, replay, test, trace};
pub use store::Store;
