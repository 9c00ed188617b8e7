//! A replicated counter. [`server`] has the event loop, which reaches the disk and the network only through
//! two small traits. `main.rs` implements them with files and TCP, while `tests/simulated` and `fuzz`
//! simulate them.

pub mod counter;
pub mod files;
pub mod frames;
pub mod log;
pub mod server;
