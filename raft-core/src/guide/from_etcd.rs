//! Coming from etcd's raft.
//!
//! The protocol is the same, message by message. Scripts recorded from etcd's code give the same output here,
//! except for the differences that `fuzz/conformance/DIVERGENCES.md` explains. This page maps
//! the names, lists what your program must do differently, and explains how nodes of both kinds form one
//! cluster.
//!
//! # Names
//!
//! | etcd | raft-core |
//! |---|---|
//! | `raft.Config` | [`Config`]; [`Config::like_etcd`] for etcd's behaviour |
//! | `ElectionTick`, `HeartbeatTick` | [`election_ticks`], [`heartbeat_ticks`] |
//! | `MaxSizePerMsg` | [`max_message_bytes`] |
//! | `MaxCommittedSizePerReady` | [`max_committed_bytes`] |
//! | `MaxUncommittedEntriesSize` | [`max_uncommitted_bytes`] |
//! | `MaxInflightMsgs`, `MaxInflightBytes` | [`max_inflight_messages`], [`max_inflight_bytes`] |
//! | `AsyncStorageWrites` | [`async_writes`], see below |
//! | `ReadOnlyOption` | a [`ReadMode`] for each read; [`lease_reads`] allows lease reads |
//! | `DisableProposalForwarding` | [`forward_proposals`], which is off by default |
//! | `StepDownOnRemoval` | [`step_down_on_removal`], which is on by default |
//! | `raft.RawNode` | [`RawNode`] |
//! | `raft.Node` | none; `examples/host/examples/threads.rs` runs each node on a thread of its own |
//! | `StartNode`, `Bootstrap` | [`RawNode::new`] with the storage of a new cluster, such as [`MemoryStorage::new_cluster(voters)`] |
//! | `RestartNode` | [`RawNode::new`] |
//! | `RestartNode` with an empty storage, to join a cluster | [`RawNode::new`] with an empty storage, such as [`MemoryStorage::joining()`] |
//! | `Storage.Entries(lo, hi, maxSize)` | [`Storage::entries(range, max_bytes)`] |
//! | `Storage.Snapshot()` | [`Storage::snapshot(at_least, to)`]: the lowest useful index, and the node that needs the snapshot |
//! | `Tick`, `Step`, `Propose`, `Campaign` | [`tick`], [`step`], [`propose`], [`campaign`] |
//! | `ProposeConfChange`, `ApplyConfChange` | [`propose_conf_change`], [`apply_conf_change`]; entries hold the change decoded, as [`Payload::ConfChangeV2`] |
//! | `ReadIndex` | [`read_index(context, mode)`]; each read is answered once, in [`Ready::read_states`] or [`Ready::dropped_reads`] |
//! | `TransferLeader`, `ForgetLeader` | [`transfer_leader`], [`forget_leader`]; [`Ready::transfers`] reports how a transfer ended |
//! | `ReportUnreachable`, `ReportSnapshot` | [`report_unreachable`], [`report_snapshot`] |
//! | `HasReady`, `Ready`, `Advance` | [`has_ready`], [`ready`], [`advance(ready)`] |
//! | `Ready.Messages` | [`Ready::messages`], which you may send at once, and [`Ready::persisted_messages`], which must wait for the write |
//! | `MsgStorageAppend`, `MsgStorageAppendResp` | a [`Ready`], and [`on_persisted(ready.number)`] |
//! | `MsgStorageApply`, `MsgStorageApplyResp` | [`Ready::committed_entries`], and [`on_applied(index)`] |
//! | `MsgHup`, `MsgBeat`, `MsgCheckQuorum`, … | methods, so a peer can't send a local event |
//! | `Status`, `BasicStatus`, `WithProgress` | [`status()`], [`basic_status()`], [`progress()`], and a getter for each value |
//! | `ErrProposalDropped` | a [`ProposeError`] that gives the reason |
//! | `raft.None`, id 0 | `Option<NodeId>` |
//!
//! # Differences in behaviour
//!
//! - **[`persisted_messages`] always wait for the write**, with [`advance`] too. [`advance(ready)`] is
//!   [`on_persisted`] and [`on_applied`] in one call.
//! - **Vote requests wait for the write.** In etcd's asynchronous mode they leave at once, and a candidate
//!   that crashes can lead the same term twice.
//! - **A candidate may send heartbeats**, to have its votes confirmed before it leads. That takes one round
//!   trip, and protects against lost disks. [`vouch_for_storage`] turns it off.
//! - **A snapshot must be durable before you call [`on_persisted`]**, so [`must_sync`] is true for it.
//! - **The commit index of a membership change is synced before the change is applied**, except with
//!   `Config::like_etcd`: see [`sync_changes`](crate::NodeBuilder::sync_changes).
//! - **A new cluster needs all its voters for its first election**, because a node with an empty log may have
//!   lost its disk. [`vouch_for_storage`] gives you etcd's assumption that the node forgot nothing.
//! - **A change to exactly two voters binds as soon as it is in the log.** Later entries and elections need
//!   both, so that either can survive the loss of the other's disk.
//!   [`vouch_for_peers`](crate::RawNode::vouch_for_peers) turns that off.
//! - **[`Config::new(id, seed)`] needs a new random seed at each start.** With the same seed, a late reply to
//!   a read from before a restart could confirm a new read. The node's id is mixed into the seed; there is no
//!   global random source.
//! - **Followers reject proposals and name the leader**, unless [`forward_proposals`] is on. A forwarded
//!   proposal can be lost or arrive twice, and the follower isn't told.
//! - **Forwarded reads can time out**, after two election timeouts. They are dropped with a reason when the
//!   leader changes.
//! - **Leases are promises.** A lease starts when the leader sends a round of heartbeats that a quorum then
//!   answers. The leader asks for promises only while clients use lease reads. Only followers with
//!   [`lease_reads`] promise.
//! - **Messages are batched.** Everything appended or committed between two [`Ready`]s is one message to each
//!   follower, and reads share a round of heartbeats. [`batch_messages = false`] gives you etcd's behaviour.
//! - **A leader steps down within one election timeout** of losing its quorum, and gives way if it makes
//!   [no progress](super::network#gray-failures).
//!   [`check_quorum_each_tick = false`] gives you etcd's behaviour.
//! - **Nothing panics.** Where etcd panics, you get an error, and nothing has changed. A committed membership
//!   change that is invalid has no effect on any node, and [`apply_conf_change`] returns the reason.
//! - **Logs go to slog or tracing**, with the feature of that name, or nowhere.
//!
//! # One cluster with etcd's nodes
//!
//! Nodes of both kinds can form one cluster, so you can replace etcd's nodes one at a time, and go back.
//!
//! Before you replace the first node:
//!
//! - Set [`pre_vote`] and [`check_quorum`] to the values of the etcd nodes.
//! - Switch [`step_down_on_removal`] off, as [`Config::like_etcd`] does.
//! - Keep [`lease_reads`] off until the last etcd node is gone.
//!
//! While both kinds are running:
//!
//! - Transfer leadership before you remove the leader.
//! - Use a unique context for each read, also across restarts.
//! - Call [`request_snapshot`] only while a raft-core node leads.
//! - Keep the connection open if [`step`] returns [`StepError::Proposal`]. It only means that a forwarded
//!   proposal was refused, which is normal.
//!
//! **Stored data.** Hard state, entries and snapshots carry over as `raftpb` bytes. [`HardState`] has one
//! more field here, number 100, which etcd ignores. The write-ahead log and the HTTP transport of etcd's
//! server don't carry over.
//!
//! **Lost disks.** The protection of [nodes that lost their disk](super::membership#a-lost-disk) needs a
//! leader of raft-core, and has [more limits](super::network#beside-older-nodes). An etcd candidate reads a
//! provisional vote as a refusal, and an etcd leader counts the acceptances of such a node like any other. So
//! remove it from a mixed cluster before you start it again. Add a raft-core node as a learner first, and
//! make it a voter once it has caught up. As an empty second voter beside a single etcd node, it can't elect
//! that node after a restart. To start a new cluster of both kinds, make sure that no node has lost its disk,
//! then call [`vouch_for_storage`] on each raft-core node.
//!
//! [`Config::new(id, seed)`]: crate::Config::new
//! [`Config::like_etcd`]: crate::Config::like_etcd
//! [`Config`]: crate::Config
//! [`HardState`]: crate::HardState
//! [`MemoryStorage::joining()`]: crate::MemoryStorage::joining
//! [`MemoryStorage::new_cluster(voters)`]: crate::MemoryStorage::new_cluster
//! [`Payload::ConfChangeV2`]: crate::Payload::ConfChangeV2
//! [`ProposeError`]: crate::ProposeError
//! [`RawNode::new`]: crate::RawNode::new
//! [`RawNode`]: crate::RawNode
//! [`ReadMode`]: crate::ReadMode
//! [`Ready::committed_entries`]: crate::Ready::committed_entries
//! [`Ready::dropped_reads`]: crate::Ready::dropped_reads
//! [`Ready::messages`]: crate::Ready::messages
//! [`Ready::persisted_messages`]: crate::Ready::persisted_messages
//! [`Ready::read_states`]: crate::Ready::read_states
//! [`Ready::transfers`]: crate::Ready::transfers
//! [`Ready`]: crate::Ready
//! [`StepError::Proposal`]: crate::StepError::Proposal
//! [`Storage::entries(range, max_bytes)`]: crate::Storage::entries
//! [`Storage::snapshot(at_least, to)`]: crate::Storage::snapshot
//! [`advance(ready)`]: crate::RawNode::advance
//! [`advance`]: crate::RawNode::advance
//! [`apply_conf_change`]: crate::RawNode::apply_conf_change
//! [`async_writes`]: crate::Config::async_writes
//! [`basic_status()`]: crate::Inspect::basic_status
//! [`batch_messages = false`]: crate::Config::batch_messages
//! [`campaign`]: crate::RawNode::campaign
//! [`check_quorum_each_tick = false`]: crate::Config::check_quorum_each_tick
//! [`check_quorum`]: crate::Config::check_quorum
//! [`election_ticks`]: crate::Config::election_ticks
//! [`forget_leader`]: crate::RawNode::forget_leader
//! [`forward_proposals`]: crate::Config::forward_proposals
//! [`has_ready`]: crate::RawNode::has_ready
//! [`heartbeat_ticks`]: crate::Config::heartbeat_ticks
//! [`lease_reads`]: crate::Config::lease_reads
//! [`max_committed_bytes`]: crate::Config::max_committed_bytes
//! [`max_inflight_bytes`]: crate::Config::max_inflight_bytes
//! [`max_inflight_messages`]: crate::Config::max_inflight_messages
//! [`max_message_bytes`]: crate::Config::max_message_bytes
//! [`max_uncommitted_bytes`]: crate::Config::max_uncommitted_bytes
//! [`must_sync`]: crate::Ready::must_sync
//! [`on_applied(index)`]: crate::RawNode::on_applied
//! [`on_applied`]: crate::RawNode::on_applied
//! [`on_persisted(ready.number)`]: crate::RawNode::on_persisted
//! [`on_persisted`]: crate::RawNode::on_persisted
//! [`persisted_messages`]: crate::Ready::persisted_messages
//! [`pre_vote`]: crate::Config::pre_vote
//! [`progress()`]: crate::Inspect::progress
//! [`propose_conf_change`]: crate::RawNode::propose_conf_change
//! [`propose`]: crate::RawNode::propose
//! [`read_index(context, mode)`]: crate::RawNode::read_index
//! [`ready`]: crate::RawNode::ready
//! [`report_snapshot`]: crate::RawNode::report_snapshot
//! [`report_unreachable`]: crate::RawNode::report_unreachable
//! [`request_snapshot`]: crate::RawNode::request_snapshot
//! [`status()`]: crate::RawNode::status
//! [`step_down_on_removal`]: crate::Config::step_down_on_removal
//! [`step`]: crate::RawNode::step
//! [`tick`]: crate::RawNode::tick
//! [`transfer_leader`]: crate::RawNode::transfer_leader
//! [`vouch_for_storage`]: crate::RawNode::vouch_for_storage
