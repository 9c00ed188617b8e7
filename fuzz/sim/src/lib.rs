//! Tests your [`EventLoop`](program::EventLoop), storage or state machine in simulated clusters.
//!
//! Start with [`run_with`] and [`Parts`](parts::Parts) for a state machine, [`storage_suite::check`] for a
//! storage, or [`program::test`] for an event loop.
//!
//! # Test your event loop
//!
//! Implement [`EventLoop`](program::EventLoop) for your server. [`program::test`] then runs it through random
//! faults in `cargo test`, and [`program::fuzz`] under cargo-fuzz. Both name each [`Duty`](program::Duty) that
//! it neglects. `raft_core::guide::fuzzing` has the instructions. If you need nothing else, depend on
//! [`raft_kit`], which has only these items and builds faster.
//!
//! # The simulator
//!
//! A simulation runs real [`RawNode`](raft_core::RawNode)s on a simulated network with simulated
//! disks, clocks and clients. It is deterministic: the same `u64` seed always gives the same run. After
//! every event, an oracle checks every [`Invariant`](invariant::Invariant). At the end, the simulator
//! checks liveness: the cluster must make progress with only a bare majority healthy, and again with all
//! nodes healthy.
//!
//! # Test your own state machine and storage
//!
//! [`run_with`] runs nodes with your own state machine, your own storage, or both. Implement
//! [`Parts`](parts::Parts) to construct them. A state machine implements
//! [`StateMachine`](parts::StateMachine). A storage implements
//! [`StorageUnderTest`](storage_suite::StorageUnderTest), which also lets [`storage_suite::check`] test it
//! alone. Use `()` for the one that you don't want to test. `examples/runtime/host/tests/it/simulated` tests
//! a storage that writes files. This example tests a state machine that holds one number:
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! use bytes::{Buf, BufMut, Bytes};
//! use raft_core::{ConfState, Index, NodeId};
//! use raft_sim::parts::{Command, Parts, StateMachine};
//! use raft_sim::{Options, run_with};
//!
//! #[derive(Default)]
//! struct Register {
//!     number: u64,
//!     /// The last command of each client, so that a repeated command takes effect once.
//!     sessions: BTreeMap<u8, u32>,
//! }
//!
//! impl StateMachine for Register {
//!     type Error = bytes::TryGetError;
//!
//!     fn write(command: Command, padding: usize) -> Bytes {
//!         let mut data = vec![command.client];
//!         data.put_u32(command.sequence);
//!         data.put_u64(command.value());
//!         data.put_bytes(0, padding);
//!         data.into()
//!     }
//!     fn apply(&mut self, _: Index, mut command: Bytes) -> Bytes {
//!         let (client, sequence, number) = (command.get_u8(), command.get_u32(), command.get_u64());
//!         let last = self.sessions.entry(client).or_default();
//!         if sequence > *last {
//!             (*last, self.number) = (sequence, number);
//!         }
//!         Bytes::from_static(b"done")
//!     }
//!     fn read(&self) -> Option<u64> {
//!         Some(self.number)
//!     }
//!     fn snapshot(&mut self) -> Bytes {
//!         let mut data = self.number.to_be_bytes().to_vec();
//!         for (client, sequence) in &self.sessions {
//!             data.put_u8(*client);
//!             data.put_u32(*sequence);
//!         }
//!         data.into()
//!     }
//!     fn restore(&mut self, mut state: &[u8]) -> Result<(), Self::Error> {
//!         self.number = state.try_get_u64()?;
//!         self.sessions.clear();
//!         while !state.is_empty() {
//!             self.sessions.insert(state.try_get_u8()?, state.try_get_u32()?);
//!         }
//!         Ok(())
//!     }
//! }
//!
//! #[derive(Clone)]
//! struct Mine;
//!
//! impl Parts for Mine {
//!     type Machine = Register;
//!     type Storage = ();
//!
//!     fn machine(&self, _: NodeId) -> Register {
//!         Register::default()
//!     }
//!     fn storage(&self, _: NodeId, _: &ConfState) -> Result<(), String> {
//!         Ok(())
//!     }
//! }
//!
//! for seed in 1..=3 {
//!     let options = Options { seconds: 20, ..Options::default() };
//!     run_with(seed, &options, &Mine).unwrap_or_else(|failure| panic!("{failure}"));
//! }
//! ```
//!
//! A failure contains the seed, the violated invariant and the last events. [`Failure::shrink_with`] searches
//! for a short schedule that still fails.
//!
//! [`simulation::run_bytes_with`] lets a fuzzer choose the faults instead of a seed. To test your event loop
//! as well, use the module [`program`]. The chapters on testing and fuzzing in raft-core's guide show both.

mod cancel;
pub mod invariant;
pub mod parts;
pub mod program;
pub mod simulation;
pub mod storage_suite;

// The simulator's own parts, which this repository's tools and tests share.
#[doc(hidden)]
pub mod choices;
#[doc(hidden)]
pub mod cluster;
#[doc(hidden)]
pub mod coverage;
#[doc(hidden)]
pub mod disk;
#[doc(hidden)]
pub mod explore;
#[doc(hidden)]
pub mod machine;
#[doc(hidden)]
pub mod network;
#[doc(hidden)]
pub mod oracle;
#[doc(hidden)]
pub mod steps;
#[doc(hidden)]
pub mod store;
#[doc(hidden)]
pub mod violation;

#[doc(hidden)]
pub use raft_kit::{hash, last_panic, members, quietly, random};
pub use simulation::{Failure, Fault, Options, Report, run, run_with};

/// The chapter of raft-core's guide whose example needs this crate.
#[cfg(doctest)]
mod guide {
    #[doc = include_str!("../../../raft-core/guide/testing.md")]
    mod testing {}
}
