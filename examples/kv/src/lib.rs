//! A durable, replicated key-value server on `raft-host`.

pub mod attempts;

pub use raft_kv_store::{backup, command, machine};
pub use raft_page::view;
