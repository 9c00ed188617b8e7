//! Runs a [`Node`](raft_driver::Node) on threads and sockets. The node decides, and this performs.
//!
//! ```text
//!   requests ─────────┐                      ┌── messages, forwarded requests ─► transport
//!   peers' messages ──┼─► event loop ─► node ┼── entries, state ─► disk ─► votes, acknowledgements
//!   finished jobs ────┘                      └── committed commands ─► pool ─► state machine ─► answers
//! ```

mod handle;

// The methods of `Host`.
mod clients;
mod lifecycle;
mod operations;

// The threads, and what they share with the handles.
mod input;
mod metrics;
mod request;
mod settings;
mod shared_group;
#[cfg(test)]
mod tests;
mod threads;

pub use clients::call_options::{Consistency, ReadOptions, WriteOptions};
pub use clients::calls::Calls;
pub use clients::events::{Event, Events};
pub use clients::writes::Written;
pub use handle::Host;
pub use lifecycle::damage::restart_process;
pub use operations::administration::Administration;
pub use request::Call;
pub use settings::Settings;
