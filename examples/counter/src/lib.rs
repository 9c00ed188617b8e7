//! A replicated counter. [`server`] has the event loop, which reaches the disk and the network only through
//! two small traits. So `main.rs` runs it on real ones, and `tests/simulated` and `fuzz` on simulated ones.

pub mod counter;
pub mod files;
pub mod log;
pub mod server;
