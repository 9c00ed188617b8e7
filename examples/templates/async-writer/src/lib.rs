//! A node whose disk writes don't block its loop. [`server`] has the loop, and [`log`] has the work of its
//! writer. Neither starts a thread: `main.rs` does, while `tests/simulated` lets a fuzzer run them in turns.

pub mod log;
pub mod server;
