//! Shows clusters of `raft-core` at work.
//!
//! * [`view`]: the state of a cluster as a stream of frames
//! * [`report`]: a real node's part of the frames
//! * [`collector`]: combines the nodes' reports to frames
//! * [`page`]: the page that draws frames in a browser
//! * [`Lab`]: a simulated cluster to break, and to take back in time
//!
//! Nothing here uses the network or the clock: raft-kv serves the page and the lab, and sends the frames.
//! `examples/lab/web` makes a page of them that needs no server.

mod lab;

pub use lab::Lab;
pub use raft_page::{collector, page, report, view};
