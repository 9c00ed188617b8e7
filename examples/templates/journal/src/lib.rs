//! A replicated journal. [`server`] has the event loop, which needs no clock and no socket.

#[cfg(feature = "simulation")]
pub mod glue;
pub mod server;
pub mod state;
