//! Visualises real and simulated `raft-core` clusters in a browser. `README.md` lists the guided tours.
//!
//! * [`view`]: the state of a cluster as a stream of frames
//! * [`report`]: a real node's part of the frames
//! * [`collector`]: combines the nodes' reports into frames
//! * [`page`]: the page that draws frames in a browser
//! * [`Lab`]: a simulated cluster that you can inject faults into and rewind
//!
//! Nothing here uses the network or the clock: raft-kv serves the page and the lab, and sends the frames.
//! `examples/lab/web` builds both into one HTML file that needs no server.

mod lab;

pub use lab::Lab;
pub use raft_page::{collector, page, report, view};
