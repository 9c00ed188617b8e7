//! Testing your own storage and state machine.
//!
//! Most faults of a replicated service need a crash at a bad moment, so ordinary tests don't find them. The
//! package `raft-sim` in this repository makes the bad moments. Add it to your `dev-dependencies`:
//!
//! ```toml
//! raft-sim = { path = "../raft/fuzz/sim" }
//! ```
//!
//! If your service runs on raft-host, you need none of this chapter. One call of
//! `raft_host::simulation::simulate` tests the state machine that you ship, in memory or on disk.
//!
//! # A storage
//!
//! Implement `StorageUnderTest` for your storage. It says how your program writes, syncs and compacts, and
//! what a crash leaves. Then call `check`, which runs fixed and random scenarios and compares every answer
//! with a model. This is the test of the storage in [`storage`](super::storage):
//!
//! ```
#![doc = "# include!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/../../raft-core/src/guide/storage/tables.rs\"));"]
//! use raft_sim::storage_suite::{StorageUnderTest, check};
//!
//! /// The tables now, and as a crash would leave them.
//! struct Disk {
//!     now: Tables,
//!     durable: Tables,
//! }
//!
//! impl StorageUnderTest for Disk {
//!     type Storage = Tables;
//!     type Error = StorageError;
//!
//!     fn storage(&self) -> &Tables {
//!         &self.now
//!     }
//!     fn write(&mut self, ready: &Ready) -> Result<(), StorageError> {
//!         self.now.write(ready);
//!         Ok(())
//!     }
//!     fn sync(&mut self) -> Result<(), StorageError> {
//!         self.durable = self.now.clone();
//!         Ok(())
//!     }
//!     fn crash(&mut self) -> Result<(), StorageError> {
//!         self.now = self.durable.clone();
//!         Ok(())
//!     }
//!     fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StorageError> {
//!         self.now.conf_state = snapshot.metadata.conf_state.clone();
//!         self.now.snapshot = Some(snapshot.clone());
//!         Ok(())
//!     }
//!     fn compact(&mut self, index: Index) -> Result<(), StorageError> {
//!         self.now.compact(index)
//!     }
//! }
//!
//! fn main() {
//!     let create = |conf_state: &ConfState| {
//!         let now = Tables { conf_state: conf_state.clone(), ..Tables::default() };
//!         Ok(Disk { durable: now.clone(), now })
//!     };
//!     check(create).unwrap_or_else(|failure| panic!("{failure}"));
//! }
//! ```
//!
//! With real files, `crash` opens the storage again, and `crash_while_writing` cuts the last write anywhere:
//! see `examples/counter/src/log/tests.rs`. To test more than a killed process, let `crash` also undo some of
//! the writes that weren't synced.
//!
//! # A state machine
//!
//! `run_with` runs whole clusters with your state machine, your storage, or both. It crashes nodes, loses
//! messages, tears writes, compacts logs and changes the membership, and repeats all of it exactly for the
//! same seed. After each entry it checks that all nodes are in the same state and gave the same answer. This
//! is the counter:
//!
//! ```
//! use raft_core::{Bytes, ConfState, Index, NodeId};
//! use raft_sim::parts::{Command, Parts, StateMachine};
//! use raft_sim::{Options, run_with};
//!
//! struct Counter(u64);
//!
//! impl StateMachine for Counter {
//!     type Error = std::array::TryFromSliceError;
//!
//!     fn write(_: Command, padding: usize) -> Bytes {
//!         vec![b'+'; padding].into()
//!     }
//!     fn apply(&mut self, _: Index, _: Bytes) -> Bytes {
//!         self.0 += 1;
//!         self.snapshot()
//!     }
//!     /// Only a machine that stores the clients' numbers can return the last one.
//!     fn read(&self) -> Option<u64> {
//!         None
//!     }
//!     fn snapshot(&mut self) -> Bytes {
//!         self.0.to_be_bytes().to_vec().into()
//!     }
//!     fn restore(&mut self, state: &[u8]) -> Result<(), Self::Error> {
//!         self.0 = u64::from_be_bytes(state.try_into()?);
//!         Ok(())
//!     }
//! }
//!
//! #[derive(Clone)]
//! struct Service;
//!
//! impl Parts for Service {
//!     type Machine = Counter;
//!     type Storage = (); // or your `StorageUnderTest`
//!
//!     fn machine(&self, _: NodeId) -> Counter {
//!         Counter(0)
//!     }
//!     fn storage(&self, _: NodeId, _: &ConfState) -> Result<(), String> {
//!         Ok(())
//!     }
//! }
//!
//! for seed in 1..=3 {
//!     let options = Options { seconds: 20, ..Options::default() };
//!     run_with(seed, &options, &Service).unwrap_or_else(|failure| panic!("{failure}"));
//! }
//! # raft_sim::simulation::run_bytes_with(b"the fuzz target below", &Service).unwrap();
//! ```
//!
//! `cargo doc -p raft-sim --open` has an example with a machine that recognises repeated commands.
//! `examples/host/tests/it/simulated` tests a storage that writes files.
//!
//! # Your loop
//!
//! Both kits have a loop of their own. Four ways to test yours:
//!
//! - **A blocking loop** runs unchanged on simulated files: see [`fuzzing`](super::fuzzing).
//! - **A loop that writes in the background** implements `raft_sim::program::Program`. The kit checks the
//!   replies to clients, but not the duties. `fuzz/sim/testsuite/tests/it/program.rs` shows it.
//! - **Several nodes in one test.** [`first_service`](super::first_service) does it with a `Vec` as the
//!   network. Lose some messages, and drop a server and start it again from its storage.
//! - **Real processes.** `examples/counter/tests/kill.rs` kills the leader with `SIGKILL`, writes on, starts
//!   it again and compares the results.
//!
//! Wait for conditions, never for a time. In tests, call [`campaign`](crate::RawNode::campaign) to elect a
//! leader without waiting.
//!
//! # Fuzzing
//!
//! A seed picks faults blindly. A fuzzer sees which inputs reach new branches of your code, and builds on
//! them. So each kit also takes bytes, which decide step by step what happens. Run `cargo fuzz init`, and add
//! `raft-sim` to the new crate. This target tests the state machine and the storage of `Service` above:
//!
//! ```text
//! #![no_main]
//!
//! libfuzzer_sys::fuzz_target!(|data: &[u8]| {
//!     raft_sim::simulation::run_bytes_with(data, &Service).unwrap_or_else(|failure| panic!("{failure}"));
//! });
//! ```
//!
//! This one tests a `Program`, `Server`. It takes the same `disks` and state machine as `program::run`:
//!
//! ```text
//! #![no_main]
//! use raft_sim::program::run_bytes;
//! libfuzzer_sys::fuzz_target!(|data: &[u8]| {
//!     run_bytes::<Server, _>(data, disks, || Counter(0)).unwrap_or_else(|failure| panic!("{failure}"));
//! });
//! ```
//!
//! Run a target with `cargo fuzz run -s none NAME`, on stable Rust. Short inputs give long runs too.
