//! The sans-IO node and the write-ahead log of raft-host, for use with your own threads, timers and network.
//!
//! Implement [`StateMachine`], and start a [`Node`] with [`NodeSettings`]. Your loop passes it each
//! [`node::Input`], such as a client's [`node::Request`], and performs each [`node::Action`]. The example
//! `sockets` is the template to copy.
//!
//! | to … | use |
//! |---|---|
//! | run a durable, replicated service in your own event loop | [`node`] |
//! | store the log and the snapshots of a bare `RawNode` | [`disk::DiskStorage`] |
//! | bootstrap a cluster from a backup, from survivors or from a database | [`backup`] |
//! | check the health of a node or a cluster | [`health`] |
//! | keep the state in memory | [`StateMachine`] |
//! | keep it in a database or in files | [`DurableMachine`] |
//!
//! raft-host adds `Host` and its `Settings`, which run all of this on tokio. It exports the items of this
//! crate under the same paths, so in an example you can replace `raft_host` with `raft_driver`.
//!
//! # Features
//!
//! | feature | default | effect |
//! |---|---|---|
//! | `simulation` | no | adds the module `simulation` and `DiskStorage::simulated`; for dev-dependencies |

mod addresses;
mod answer;
mod applier;
pub mod backup;
pub mod driver;
mod fatal;
mod fixed_time;
#[cfg(test)]
mod fixtures;
#[expect(missing_docs, reason = "only `internal` exports them")]
mod handshake;
pub mod health;
pub mod logging;
mod machine;
mod naive;
mod neighbours;
pub mod node;
mod parts;
mod protocol;
mod repair;
mod request;
#[cfg(feature = "simulation")]
pub mod simulation;
mod write;

#[doc(no_inline)]
pub use bytes::Bytes;
pub use fatal::Fatal;
pub use machine::{
    Batch, Codec, DurableMachine, Machine, OnDisk, Record, RequestId, StateMachine, WriteSnapshot,
};
#[doc(inline)]
pub use node::{Node, NodeSettings};
pub use raft_core::{ProposeError, ReadError, ReadMode, RoleKind};
#[doc(inline)]
pub use raft_disk::{self as disk, AddressBook, GroupId, GroupList, Uid};
pub use raft_proto::{ConfChangeKind, ConfChangeSingle, ConfState, Index, NodeId, Term};
pub use write::{Applied, MAX_COMMAND, WriteError};

/// Items for raft-host alone. They can change in any version, like the hidden methods of this crate.
#[doc(hidden)]
pub mod internal {
    pub use futures_channel::oneshot;
    pub use raft_disk::internal::directory;
    pub use raft_disk::internal::members;
    pub use raft_disk::internal::platform::{self, needs_open_files};

    pub use crate::addresses::{Addresses, Target};
    pub use crate::applier::{AnyMachine, NewMachine, Progress, SnapshotJob};
    pub use crate::backup::format::Writer as BackupWriter;
    pub use crate::machine::Untyped;
    pub use crate::node::admin::Caller;
    pub use crate::node::admin::catch_up::CatchUp;
    pub use crate::node::admin::operation::{Operation, from_json};
    pub use crate::node::admin::runtime::{Found, Link, Probe, Runtime, ServiceCall, Transfers};
    pub use crate::node::calls::memory::{RequestMemory, Reservation};
    #[cfg(feature = "simulation")]
    pub use crate::node::cluster::{Cluster, Site};
    pub use crate::node::engine::Engine;
    pub use crate::node::engine::hosted::{Handles, HostEvent, Query};
    pub use crate::node::error::caught;
    pub use crate::node::files::bootstrap::Bootstrap;
    pub use crate::node::files::directory::Directory;
    pub use crate::node::files::log_queue::{LogQueue, LogTask};
    pub use crate::node::files::waiting::{Start, Waiting};
    pub use crate::node::job::Pace;
    pub use crate::node::request::AnyRequest;
    pub use crate::node::source::AnySource;
    pub use crate::node::state::effect::Effect;
    pub use crate::node::state::event::PeerEvent;
    pub use crate::node::state::group::{Group, GroupHandle, Summary};
    pub use crate::protocol::packet::{Packet, invalid};
    pub use crate::protocol::relay::Relay;
    pub use crate::protocol::sleep::Sleep;
    pub use crate::request::attempt::{Attempt, Claim};
    pub use crate::request::class::Class;
    pub use crate::request::condition::{Condition, DataState, Step};
    pub use crate::request::read::Read;
    pub use crate::request::read_attempts::ReadAttempts;
    pub use crate::request::write_attempts::{Interruption, LeaderWatch, WriteAttempts};
    pub use crate::write::Write;

    pub mod handshake {
        pub use crate::handshake::{
            Code, Finding, Identity, Known, MAX_GUESTS, Outage, Refusal, Refusals, Rejection, VERSION, hello,
        };
    }
}
