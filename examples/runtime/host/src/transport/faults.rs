//! Means to disturb and to observe the messages between nodes, for tests and demonstrations.
//!
//! * [`links`]: faults of the links between nodes
//! * [`traffic`]: records messages for an observer

mod links;
mod traffic;

pub(super) use links::{DelayLine, Links};
pub use links::{LinkFault, LinkFaults};
pub(super) use traffic::Recorder;
pub use traffic::{Sent, Traffic};
