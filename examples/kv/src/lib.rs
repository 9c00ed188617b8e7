//! A durable, replicated key-value server on `raft-host`.

mod legacy;

#[doc(hidden)]
pub use legacy::attempts;
pub use raft_kv_store::{backup, command, machine};
pub use raft_page::view;
