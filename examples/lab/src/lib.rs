//! Simulates a `raft-core` cluster for a browser. `README.md` lists the guided tours.
//!
//! You can inject faults into a [`Lab`], and rewind it. [`raft_page`] has the page that draws its frames.
//!
//! Nothing here uses the network or the clock: raft-kv serves the page and the lab, and sends the frames.
//! `examples/lab/web` builds both into one HTML file that needs no server.

mod lab;

pub use lab::Lab;
use raft_page::view;
