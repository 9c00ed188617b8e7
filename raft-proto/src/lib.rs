//! Raft's messages and persistent types, with their protobuf encoding.
//!
//! The crate has two layers (see `raft-core/ARCHITECTURE.md`):
//!
//! * Plain Rust types, with one struct for each RPC. Invalid values can't be expressed: an absent node is
//!   `None` rather than zero, a reply is an enum, and a membership change is already decoded.
//! * With the feature `wire`, their protobuf encoding. It is compatible with etcd's `raftpb`, so nodes of
//!   both kinds can form one cluster.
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
    ReadIndex, ReadIndexReply, RequestVote, TransferLeader, VoteReply,
};
pub use snapshot::{Snapshot, SnapshotMetadata};
pub use state::{ConfState, HardState};
