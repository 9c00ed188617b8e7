//! `GET /watch`: the whole cluster as a stream of [frames](raft_page::view).
//!
//! ```text
//!   node 1: monitor ──┐
//!   node 2: monitor ──┼── reports ──► collector ── frames ──► page or tool
//!   node 3: monitor ──┘                (one per client)
//! ```
//!
//! * [`monitor`]: makes a node's [reports](raft_page::report), while there are watchers
//! * [`stream`]: receives the nodes' reports, [combines](raft_page::collector) them, and sends frames to the
//!   client

mod monitor;
mod stream;

use std::time::Duration;

pub(crate) use monitor::Monitor;
pub(crate) use stream::{Events, Source, events, reports};

/// The time between two reports, and between two frames.
const INTERVAL: Duration = Duration::from_millis(100);
