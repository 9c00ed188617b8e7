//! [A durable loop]: crate::guide::durable_loop
//! [A state in a database]: crate::guide::durable_state
//! [Checklist]: crate::guide::duties
//! [Coming from etcd]: crate::guide::from_etcd
//! [Coming from raft-rs]: crate::guide::from_raft_rs
//! [Fuzzing]: crate::guide::fuzzing
//! [Glossary]: crate::guide::glossary
//! [Logging]: crate::guide::logging
//! [Many groups]: crate::guide::many_groups
//! [Membership]: crate::guide::membership
//! [Network]: crate::guide::network
//! [Reads]: crate::guide::reads
//! [Safety rules]: crate::guide::safety_rules
//! [Storage]: crate::guide::storage
//! [Testing]: crate::guide::testing
//! [The loop]: crate#the-loop
//! [Without std]: crate::guide::no_std
//! [Your first service]: crate::guide::first_service
//! [raft-host]: crate::guide#files-in-the-repository
//!
#![doc = include_str!("../guide/README.md")]

// The text is in `guide/NAME.md`, with links for a repository browser. A chapter's module defines the same
// links for rustdoc first, because the first definition wins. `the_loop.md` is part of the crate's front
// page.

// Its blocks are parts of the example `journal`. `tests/it/guide.rs` compares them.
#[cfg(not(doctest))]
#[allow(rustdoc::invalid_rust_codeblocks, reason = "an `impl` spans several blocks")]
pub mod durable_loop;
// Its block needs raft-disk. `tests/it/guide.rs` compares it with the tested file.
#[cfg(not(doctest))]
pub mod durable_state;
pub mod duties;
// Its blocks are the parts of `examples/four.rs`. `tests/it/guide.rs` compares them.
#[cfg(not(doctest))]
pub mod first_service;
pub mod from_etcd;
pub mod from_raft_rs;
pub mod fuzzing;
pub mod glossary;
#[cfg(any(not(doctest), feature = "slog"))]
pub mod logging;
pub mod many_groups;
pub mod membership;
#[cfg(any(not(doctest), feature = "wire"))]
pub mod network;
pub mod no_std;
pub mod reads;
pub mod safety_rules;
pub mod storage;
// The example of this chapter needs raft-sim, so that crate's documentation tests run it.
#[cfg(not(doctest))]
pub mod testing;
