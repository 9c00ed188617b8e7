//! The web page that visualises a cluster, and the *frames* that it draws: the cluster's state at one moment
//! each. raft-lab re-exports these modules, and adds a simulated cluster.

pub mod collector;
pub mod page;
pub mod report;
pub mod view;
