//! Raft's messages and persistent types, with their protobuf encoding.
//!
//! A transport carries [`Message`]s between [`NodeId`]s. A storage keeps each [`Entry`], the [`HardState`]
//! and a [`Snapshot`].
//!
//! The crate has two layers:
//!
//! * Plain Rust types, with a variant of [`Body`] for each of Raft's messages. They rule out many invalid
//!   values: an absent node is `None` rather than zero, and a membership change is already decoded.
//!   Except for tickets and receipts, raft-core's additions travel in the contexts of these messages.
//! * With the feature `wire`, their protobuf encoding. It is compatible with etcd's `raftpb`, so raft-core
//!   and etcd nodes can form a mixed cluster.
//!
//! `raft-core` uses only the plain types. The feature `prost` adds the module `raftpb`, for your own `.proto`
//! files, and `proptest` adds the module `strategy`, for property tests.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod conf_change;
mod entries;
mod entry;
mod ids;
mod message;
#[cfg(feature = "prost")]
pub mod raftpb;
mod snapshot;
mod state;
#[cfg(feature = "proptest")]
pub mod strategy;
#[cfg(feature = "wire")]
pub mod wire;

pub use bytes;
pub use conf_change::{ConfChange, ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfChangeV2};
pub use entries::Entries;
pub use entry::{Entry, EntryKind, Payload};
pub use ids::{Index, LogPosition, NodeId, Term, ZeroNodeId};
pub use message::{
    AppendEntries, AppendEntriesReply, Body, Heartbeat, HeartbeatReply, InstallSnapshot, Message, Propose,
    ReadIndex, ReadIndexReply, Receipt, RequestVote, Ticket, TransferLeader, VoteReply,
};
pub use snapshot::{Snapshot, SnapshotMetadata};
pub use state::{ConfState, HardState};
