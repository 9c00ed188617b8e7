//! Clusters of any Raft library on a simulated network. Time is virtual and in nanoseconds, so each run gives
//! the same result.

mod cases;
mod cluster;
mod groups;
pub(crate) mod model;
mod ours;
mod percentile;
pub(crate) mod replica;
mod store;
mod uplink;
pub(crate) mod worlds;

pub(crate) use cases::{Case, chosen};
pub(crate) use ours::Ours;
