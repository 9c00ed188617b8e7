//! A replicated counter. [`server`] has the event loop, which reaches the disk and the network only through
//! two small traits. `main.rs` implements them with files and TCP, while `glue` simulates them for the tests
//! and for `fuzz`.

pub mod counter;
pub mod files;
pub mod frames;
#[cfg(feature = "simulation")]
pub mod glue;
pub mod log;
pub mod server;
