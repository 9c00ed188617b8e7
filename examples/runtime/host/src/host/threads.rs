//! The threads that run the node, and perform its effects.

pub(super) mod disk_thread;
pub(super) mod event_loop;
pub(super) mod pacing;
pub(super) mod pool;
pub(super) mod publisher;
pub(super) mod raft_threads;
mod runtime;
pub(super) mod standby;
pub(super) mod workers;
