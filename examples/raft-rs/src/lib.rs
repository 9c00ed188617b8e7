//! The interface of tikv's `raft` 0.7, with `raft-core` inside.
//!
//! A program that was written for that crate changes its dependency, and keeps its code, its stored data and
//! its messages. The README of this package says what is covered, and what behaves differently.
//!
//! As there, you start a [`RawNode`] with a [`Config`] and a [`Storage`], and handle each [`Ready`].
//!
//! ```
//! use raft::prelude::*;
//! use raft::storage::MemStorage;
//!
//! # fn main() -> raft::Result<()> {
//! let storage = MemStorage::new_with_conf_state((vec![1], vec![]));
//! let logger = slog::Logger::root(slog::Discard, slog::o!());
//! let mut node = RawNode::new(&Config::new(1), storage.clone(), &logger)?;
//! node.campaign()?;
//! node.propose(vec![], b"set x 1".to_vec())?;
//!
//! let ready = node.ready();
//! storage.wl().append(ready.entries())?;
//! if let Some(hard_state) = ready.hs() {
//!     storage.wl().set_hardstate(hard_state.clone());
//! }
//! let light = node.advance(ready);
//! assert_eq!(light.committed_entries()[1].get_data(), b"set x 1");
//! node.advance_apply();
//! # Ok(())
//! # }
//! ```

#![warn(unreachable_pub)]
#![cfg_attr(not(feature = "movable-store"), forbid(unsafe_code))]
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)
)]

mod config;
mod convert;
mod errors;
mod log;
pub mod native;
mod node;
mod random;
pub mod raw_node;
mod ready;
mod status;
pub mod storage;
pub mod util;

pub use config::{Config, ReadOnlyOption};
pub use errors::{Error, Result, StorageError};
pub use log::{LogState, RaftLog};
pub use node::{Raft, RaftCore};
pub use raw_node::{RawNode, SnapshotStatus};
pub use ready::{LightReady, ReadState, Ready};
pub use status::{
    Configuration, JointConfig, Progress, ProgressState, ProgressTracker, SoftState, StateRole, Status,
};
pub use storage::{GetEntriesContext, RaftState, Storage};
pub use tikv_proto::eraftpb;
pub use util::{NO_LIMIT, majority};

/// The id that stands for no node.
pub const INVALID_ID: u64 = 0;
/// The index that stands for no entry.
pub const INVALID_INDEX: u64 = 0;

/// The trait with `compute_size`, `merge_from_bytes` and `write_to_bytes`, by its names in tikv's later
/// commits.
pub mod protocompat {
    pub use protobuf::{Message as PbMessage, Message as PbMessageExt};
}

/// The types that most programs need.
pub mod prelude {
    pub use tikv_proto::prelude::*;

    pub use crate::{
        Config, Progress, Raft, RaftState, RawNode, ReadOnlyOption, ReadState, Ready, SnapshotStatus, Status,
        Storage,
    };
}

/// Returns a logger that writes to the terminal, at the level in the variable `RUST_LOG`.
#[cfg(feature = "default-logger")]
pub fn default_logger() -> slog::Logger {
    use std::sync::{LazyLock, Mutex};

    use slog::Drain;

    static LOGGER: LazyLock<slog::Logger> = LazyLock::new(|| {
        let terminal = slog_term::CompactFormat::new(slog_term::TermDecorator::new().build()).build();
        slog::Logger::root(Mutex::new(slog_envlogger::new(terminal)).ignore_res(), slog::o!())
    });
    LOGGER.clone()
}
