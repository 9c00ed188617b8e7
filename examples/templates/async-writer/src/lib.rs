//! A node whose disk writes don't block its loop. [`server`] has the loop, and [`log`] has the work of its
//! writer. Neither starts a thread: `main.rs` does, while `glue` lets a fuzzer run them in turns.

#[cfg(feature = "simulation")]
pub mod glue;
pub mod log;
pub mod server;
