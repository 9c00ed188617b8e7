//! A replicated counter on a `Node`: its state machine and its transport. `main.rs` has the loop.

pub mod counter;
pub mod transport;
