//! Clusters of any Raft library on a simulated network. Time is virtual and in nanoseconds, so each run gives
//! the same result.

mod cases;
mod cluster;
mod groups;
pub mod model;
mod ours;
mod percentile;
pub mod replica;
mod store;
mod uplink;
pub mod worlds;

pub use cases::{Case, chosen};
pub use ours::Ours;
