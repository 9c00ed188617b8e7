//! A Raft consensus library that does no IO: a pure, synchronous state machine.
//!
//! You feed a [`RawNode`] with ticks, messages and proposals. It returns [`Ready`] batches: entries to store,
//! messages to send, committed entries to apply. Your program keeps control of clocks, sockets and disks. The
//! core therefore runs under tokio, in an epoll loop, on plain threads, in a browser or on a microcontroller,
//! and a whole cluster runs reproducibly inside one test.
//!
//! Start with the [`guide`] if you are new here. In a clone, `cargo run --example three` runs a cluster.
//!
//! # The one rule
//!
//! **Everything that a `Ready` asks you to write must be durable before you send its `persisted_messages`,
//! and before you acknowledge it.** All guarantees of Raft depend on this. If you acknowledge a `Ready` that
//! isn't durable, a crash can lose committed entries. The node detects some of these mistakes and returns an
//! [`AckError`]: for example when the storage doesn't hold the entries, or when no such `Ready` exists.
//!
//! # The loop
//!
//! 1. Pass all inputs to the node: call [`tick`](RawNode::tick) at a steady pace, [`step`](RawNode::step) for
//!    each message that arrives, and [`propose`](RawNode::propose) and [`read_index`](RawNode::read_index)
//!    for client requests. Stop the node if an error of `step` [is fatal](StepError::is_fatal).
//! 2. While [`has_ready`](RawNode::has_ready) returns true, take the next [`ready`](RawNode::ready).
//! 3. Send its `messages`.
//! 4. Write its `snapshot`, then `entries`, then `hard_state`, so that a crash leaves all of them or none.
//!    With separate files, write its [`steps`](Ready::steps) instead. Sync the disk if `must_sync` is set.
//! 5. Send its `persisted_messages`.
//! 6. Restore the `snapshot`, then apply the `committed_entries` in order. For a membership change (see
//!    [`Payload::as_conf_change`]) call [`apply_conf_change`](RawNode::apply_conf_change), and store the
//!    [`ConfState`] that it returns with the applied index. Answer each of the `read_states` once its index
//!    is applied. If `snapshot_needed` is set, make a snapshot for your storage to return. Without it, a new
//!    node never applies anything.
//! 7. Call [`advance`](RawNode::advance).
//!
//! ```
//! use std::hash::{BuildHasher, RandomState};
//!
//! use raft_core::{Config, MemoryStorage, NodeId, Payload, RawNode};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let id = NodeId::new(1).ok_or("node ids start at 1")?;
//! let seed = RandomState::new().hash_one(id); // a new one at each start
//! let storage = MemoryStorage::new_cluster([id]); // only at the cluster's first start
//! let mut node = RawNode::builder(Config::new(id, seed)).verify_storage(true).start(storage)?;
//! let mut applied = Vec::new();
//!
//! node.campaign()?; // or call tick() until the node campaigns
//! while applied.is_empty() {
//!     // 1. inputs
//!     if node.leader() == Some(id) && node.inspect().last_index() == node.commit_index() {
//!         node.propose("hello".into())?;
//!     }
//!     // 2. outputs
//!     while node.has_ready() {
//!         let ready = node.ready();
//!         // 3. send: there are no other nodes
//!         assert!(ready.messages.is_empty());
//!         // 4. make durable
//!         node.storage_mut().persist(&ready)?;
//!         // 5. send what had to wait
//!         assert!(ready.persisted_messages.is_empty());
//!         // 6. apply: there are no membership changes here, so no new node needs a snapshot
//!         assert!(ready.snapshot.is_none() && ready.snapshot_needed.is_none());
//!         for entry in ready.committed_entries.iter() {
//!             if let Payload::Normal(command) = &entry.payload {
//!                 applied.push(command.clone());
//!             }
//!         }
//!         // 7. done
//!         node.advance(ready)?;
//!     }
//! }
//! assert_eq!(applied, ["hello"]);
//! # Ok(())
//! # }
//! ```
//!
//! # Starting a cluster
//!
//! Start each voter of a new cluster with the same list of voters, as [`MemoryStorage::new_cluster`] does.
//! The first election needs the votes of all of them, because a voter with an empty log could also be one
//! that lost its disk. Once the first entry is committed, more than half of the voters are enough. If a voter
//! of a new cluster is missing, see [`vouch_for_storage`](RawNode::vouch_for_storage).
//!
//! Start a node that joins a running cluster without any members, as [`MemoryStorage::joining`] does. Then
//! add it with [`propose_conf_change`](RawNode::propose_conf_change). A node that lost its disk starts in the
//! same way, even if it was one of the first voters.
//!
//! The node notices if its disk was lost, and a leader then sends the data again. Until the node has [full
//! standing](Standing), it doesn't help to commit entries. The guide has the rules that remain for you: see
//! [a lost disk](guide::membership#a-lost-disk).
//!
//! # Outcome of a proposal
//!
//! On the leader, [`propose`](RawNode::propose) returns the term and index at which a command was appended.
//! The command is committed when that entry is applied. It is lost when another entry is applied at its
//! index, or an earlier one of a later term. [`Pending`] does this matching for you, and that of reads.
//!
//! After a timeout, a crash, or a snapshot that covers the index, the outcome is unknown. If a client then
//! proposes the command again, it can be committed twice. Let your state machine recognise repeated commands,
//! for example by a client id and a serial number.
//!
//! # Writing in the background
//!
//! Disk writes needn't block the loop. Hand steps 4 and 5 to a writer thread that processes `Ready`s in order
//! and syncs several at once. When `Ready` number *n* is durable, send its `persisted_messages` and call
//! [`on_persisted`](RawNode::on_persisted)`(n)`. If it has a snapshot, restore the state machine first,
//! because this call also acknowledges the snapshot as applied. Meanwhile continue with step 6, and call
//! [`on_applied`](RawNode::on_applied) after each batch. Set [`Config::async_writes`], so that the node
//! delivers committed entries only once they are durable on this node. [`advance`](RawNode::advance) is both
//! acknowledgements in one call.
//!
//! # Errors
//!
//! Errors distinguish your mistakes from those of peers. [`ProposeError`], [`ReadError`], [`CampaignError`]
//! and [`AckError`] are about your call. [`StepError`] says what is wrong with a peer's message. No method
//! panics, and after an `Err` nothing has changed but the [`Counters`]. If reading the storage fails, the
//! node drops the message that needed it, as if the network had lost it.
//!
//! # Features
//!
//! All are off by default. Commands are [`Bytes`], and the crate [`bytes`] is always re-exported.
//!
//! * `wire`: the protobuf encoding of messages, as `raft_core::proto::wire`.
//! * `prost`: prost's types with conversions, for your own `.proto` files, as `raft_core::proto::raftpb`.
//! * `proptest`: strategies for messages and entries, as `raft_core::proto::strategy`. Needs `std`.
//! * `tracing`: structured logs as events with the target `raft_core`.
//! * `slog`: structured logs to the logger that you pass to `NodeBuilder::logger`. See [`guide::logging`].
//! * `serde`: serialization of [`Status`].
//! * `testing`: methods of [`RawNode`] for tests and tools, such as `check_invariants`.
//!
//! # Names in other Raft libraries
//!
//! [`guide::from_etcd`] and [`guide::from_raft_rs`] map the names and list the differences.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod batches;
mod config;
mod entry_batches;
mod error;
#[cfg(any(doc, doctest))]
pub mod guide;
mod log;
mod membership;
mod pending;
mod progress;
pub mod quorum;
mod raft;
mod raw_node;
mod ready;
mod report;
mod status;
mod storage;
mod trace;

pub use config::{Config, ConfigError};
pub use entry_batches::{EntryBatches, EntryBatchesIter};
pub use error::{
    AckError, CampaignError, ForgetLeaderError, ProposeError, SnapshotRequestError, StartError, StepError,
    TransferError,
};
pub use membership::{ConfStateError, Configuration};
pub use pending::{Pending, WriteFailure};
#[cfg(any(test, feature = "testing"))]
pub use raft::invariants::Violation;
pub use raw_node::{Inspect, NodeBuilder, RawNode};
pub use ready::Ready;
pub use report::{
    ConfChangeError, ConfChangeProposal, ConfChangeRefusal, Counters, DataLoss, DroppedRead, Proposal,
    ReadError, ReadMode, ReadState, RoleKind, SnapshotStatus, SoftState, Standing, TransferEnd,
    TransferOutcome,
};
pub use status::{
    BasicStatus, PeerState, PeerStatus, Status, WhyNotCommitted, WhyNotLeader, WhyPaused, WhyReadWaits,
};
pub use storage::{Inconsistency, InitialState, MemoryStorage, Storage, StorageError};

#[doc(no_inline)]
pub use bytes::{self, Bytes};
pub use raft_proto as proto;
pub use raft_proto::{
    AppendEntries, AppendEntriesReply, Body, ConfChange, ConfChangeKind, ConfChangeSingle,
    ConfChangeTransition, ConfChangeV2, ConfState, Entries, Entry, EntryKind, HardState, Heartbeat,
    HeartbeatReply, Index, InstallSnapshot, LogPosition, Message, NodeId, Payload, Propose, ReadIndex,
    ReadIndexReply, RequestVote, Snapshot, SnapshotMetadata, Term, TransferLeader, VoteReply, ZeroNodeId,
};
