//! Running without an operating system.
//!
//! The core needs `alloc`, and no feature of it needs `std`. But `bytes` turns `std` on by default, so depend
//! on it like this:
//!
//! ```toml
//! [dependencies]
//! raft-core = { path = "../raft/raft-core", features = ["wire"] }
//! bytes = { version = "1", default-features = false }
//! ```
//!
//! `examples/no-std` in the repository is a complete program for WebAssembly, with an allocator and a panic
//! handler of its own. No microcontroller has been tried.
//!
//! | your platform provides | because |
//! |---|---|
//! | a global allocator | Entries, messages and [`Ready`](crate::Ready)s are on the heap. |
//! | atomic operations on pointers | Entries are shared by `Arc`. A Cortex-M0 lacks them, a Cortex-M3 has them. |
//! | a new random number at each start | [Safety depends](crate::Config::seed) on it. Use the hardware's generator, or a stored count of the starts. |
//! | a steady timer | It calls [`tick`](crate::RawNode::tick). [`ticks_until_due`](crate::RawNode::ticks_until_due) says how long the device may sleep. |
//! | a [`Storage`](crate::Storage) that survives a loss of power | See [`storage`](super::storage). |
//!
//! # Little memory
//!
//! A node takes about 2 KiB beside its entries. The default limits on entries are for servers. Lower them:
//!
//! ```
//! # use raft_core::{Config, NodeId};
//! # fn main() -> Result<(), Box<dyn core::error::Error>> {
//! # let (id, seed) = (NodeId::new(1).ok_or("node ids start at 1")?, 42);
//! let config = Config {
//!     max_message_bytes: 512,
//!     max_inflight_messages: 4,
//!     max_inflight_bytes: 2_048,
//!     max_committed_bytes: 2_048,
//!     max_uncommitted_bytes: 4_096,
//!     ..Config::new(id, seed)
//! };
//! # Ok(config.validate()?)
//! # }
//! ```
//!
//! A single entry of any size passes these limits, and a snapshot is one message. So limit your commands, and
//! [send snapshots in pieces](super::network#snapshots).
