//! The page that shows a cluster at work, and its frames. raft-lab re-exports these modules, and adds a
//! simulated cluster.

pub mod collector;
pub mod page;
pub mod report;
pub mod view;
