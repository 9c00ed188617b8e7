//! A guide for people who build a service on this crate.
//!
//! Start with [`first_service`]. Read [`storage`] and [`network`] before you run on more than one machine,
//! and [`membership`] before you replace one. The other chapters can wait until you need them.
//!
//! | chapter | contents |
//! |---|---|
//! | [`first_service`] | a replicated counter: three nodes, a restart, a snapshot, a fourth node |
//! | [`storage`] | what to write and when to sync, compaction, testing your `Storage` |
//! | [`network`] | what the transport must do, and what it needn't |
//! | [`reads`] | linearizable reads, leases, stale reads |
//! | [`membership`] | adding, removing and replacing machines; lost disks |
//! | [`duties`] | the checklist for your event loop |
//! | [`fuzzing`] | cargo-fuzz runs your loop, and names each neglected duty |
//! | [`logging`] | slog and tracing; an election and a write, step by step |
//! | [`many_groups`] | many Raft groups in one process |
//! | [`testing`] | your storage and your state machine in a simulated cluster |
//! | [`no_std`] | programs without an operating system |
//! | [`from_etcd`] | for users of etcd's Go library; clusters with nodes of both kinds |
//! | [`from_raft_rs`] | for users of tikv's library |
//!
//! If you don't want to write the disk and network code yourself, use `raft-host` in `examples/host`: it runs
//! a state machine as a replicated service. It includes the log files, encrypted connections, snapshots,
//! state in a database, writes on any node, and writes that take effect exactly once.
//!
//! `examples/counter` in the repository puts the first three chapters together: three processes that survive
//! `kill -9`. It is the template to copy.

// The text is in `guide/NAME.md`, with links for a repository browser. A chapter's module defines the same
// links for rustdoc first, because the first definition wins.

pub mod duties;
// Its blocks are the parts of `examples/four.rs`. `tests/it/guide.rs` compares them.
#[cfg(not(doctest))]
pub mod first_service;
pub mod from_etcd;
pub mod from_raft_rs;
pub mod fuzzing;
#[cfg(any(not(doctest), feature = "slog"))]
pub mod logging;
pub mod many_groups;
pub mod membership;
#[cfg(any(not(doctest), feature = "wire"))]
pub mod network;
pub mod no_std;
pub mod reads;
pub mod storage;
// Its examples need raft-sim, so the documentation tests of that package run them.
#[cfg(not(doctest))]
pub mod testing;
