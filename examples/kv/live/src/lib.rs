//! Tests and measures real servers of raft-kv, each in a process of its own.
//!
//! * [`scenario`]: explains Raft, and checks every claim
//! * [`torture`]: breaks servers and their network, and checks all answers that clients get
//! * [`bench`](mod@bench): measures throughput and latency
//!
//! They are commands of the program `raft-kv`, because they start it again for each server.
//! `torture` shares [`machines`] with the comparison in `fuzz/clients/faults`, and all tests share the
//! [`launcher`].

pub mod launcher;
pub mod machines;
pub mod scenario;
pub mod torture;

pub use raft_kv_client::bench;
