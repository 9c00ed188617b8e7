//! Coming from tikv's raft-rs.
//!
//! To try this core without changing your code, use `examples/raft-rs` in the repository, which has the
//! interface of raft-rs. This page is about the native interface. Both libraries descend from etcd's design,
//! so much is alike.
//!
//! # The loop
//!
//! | step | raft-rs | raft-core |
//! |---|---|---|
//! | send | `send(ready.take_messages())` | `send(take(&mut ready.messages))` |
//! | write | `apply_snapshot(ready.snapshot())`, `append(ready.entries())`, `set_hardstate(ready.hs())` | `ready.snapshot`, `ready.entries`, `ready.hard_state`, all or nothing; or each of `ready.steps()` in order |
//! | send | `send(ready.take_persisted_messages())` | `send(take(&mut ready.persisted_messages))` |
//! | apply | `apply(ready.take_committed_entries())`, also before the write | `apply(&ready.committed_entries)`, after the write |
//! | snapshot | | `if ready.snapshot_needed.is_some() { make_snapshot() }` |
//! | acknowledge | `let mut light = node.advance(ready)` | `node.advance(ready)?` |
//! | again | `set_commit(light.commit_index())`, `send(light.take_messages())`, `apply(light.take_committed_entries())`, `node.advance_apply()` | `while node.has_ready()` |
//!
//! [`first_service`](super::first_service) has the whole loop. A program that was ported line by line usually
//! meets these three differences:
//!
//! - **`RawNode::new` returns `AppliedOutsideLog`.** If the log begins with a snapshot, set
//!   [`Config::applied`] to its index or a later one. raft-rs skips compacted entries by itself.
//! - **A new node never applies anything.** It learns the members from a snapshot, and the leader reports
//!   [`Ready::snapshot_needed`] if the storage has none that contains this node. [`MemoryStorage`] makes none
//!   by itself. After ten election timeouts, the leader warns in its log.
//! - **A membership change never arrives.** [`propose_conf_change`] returns `Ok` with
//!   [`ConfChangeProposal::Refused`] while an earlier change is unapplied, or while too few voters have caught
//!   up. Propose it again later, and add new nodes as learners first.
//!
//! # Messages and stored data
//!
//! **The feature `wire` misreads the bytes of raft-rs, without an error.** It has etcd's encoding, which is
//! nearly the same. But it drops the context of an entry, and takes "add a learner" for "update a node", so
//! the learner is never added. Decode with `eraftpb` and convert the values, as `examples/raft-rs` does.
//!
//! # Names
//!
//! | raft-rs | raft-core |
//! |---|---|
//! | `Config` | [`Config`] |
//! | `election_tick`, `heartbeat_tick` | [`election_ticks`], [`heartbeat_ticks`] |
//! | `min_election_tick`, `max_election_tick` | [`election_ticks`], and twice that |
//! | `max_size_per_msg`, `max_inflight_msgs` | [`max_message_bytes`], [`max_inflight_messages`] |
//! | `max_committed_size_per_ready`, `max_uncommitted_size` | [`max_committed_bytes`], [`max_uncommitted_bytes`] |
//! | `max_apply_unpersisted_log_limit` (newer than 0.7.0) | [`max_apply_ahead`] |
//! | `skip_bcast_commit` | [`skip_commit_broadcast`] |
//! | `batch_append` | [`batch_messages`], which is on by default |
//! | `priority` | [`priority`] |
//! | `MemStorage` | [`MemoryStorage`] |
//! | `MemStorage::new_with_conf_state` | [`MemoryStorage::new_cluster(voters)`] for a new cluster, [`MemoryStorage::joining()`] for a node that joins one |
//! | `Storage::entries(low, high, max_size, context)` | [`Storage::entries(range, max_bytes)`]; return [`StorageError::Fetching`] if the entries aren't available yet |
//! | `on_entries_fetched(context)` | [`on_entries_fetched()`]; without this call the core asks again at the next tick |
//! | `Storage::snapshot(request_index, to)` | [`Storage::snapshot(at_least, to)`] |
//! | `mut_store()` | [`storage_mut()`] |
//! | `advance`, `advance_apply`, `LightReady` | [`advance(ready)`]; there is only one kind of [`Ready`] |
//! | `advance_append_async`, `on_persist_ready(n)` | [`on_persisted(n)`] |
//! | `advance_apply_to(i)` | [`on_applied(i)`] |
//! | `ready.entries()`, `take_messages()`, … | public fields |
//! | `persisted_messages()` | [`persisted_messages`], on the leader too, and always after the write |
//! | `Message` (protobuf), `set_msg_type`, … | [`Message`] with a [`Body`], one struct for each RPC; the protobuf form is in `raft_core::proto::wire` |
//! | `eraftpb::Entry`, `entry.data`, `entry.context` | [`Entry`] with a [`Payload`], in which a membership change is already decoded |
//! | `propose(context, data)` | [`propose(data)`]; put the context into the data |
//! | `propose_conf_change(context, change)` | [`propose_conf_change(change)`], with the context in [`ConfChangeV2::context`] |
//! | `apply_conf_change` | [`apply_conf_change`] |
//! | `read_index(ctx)`, `ReadOnlyOption` | [`read_index(context, mode)`], with a mode for each read |
//! | `transfer_leader`, `campaign`, `ping` | [`transfer_leader`], [`campaign`], [`ping`] |
//! | `report_unreachable`, `report_snapshot` | [`report_unreachable`], [`report_snapshot`] |
//! | `assign_commit_groups`, `enable_group_commit` | [`set_commit_groups(Some(groups))`], [`set_commit_groups(None)`] |
//! | `check_group_commit_consistent` | [`is_group_consistent`] |
//! | `adjust_max_inflight_msgs` | [`set_max_inflight`] |
//! | `request_snapshot()` | [`request_covering_snapshot()`], or [`request_snapshot()`], with which the follower continues to acknowledge entries; [`cancel_snapshot_request()`] |
//! | `set_priority`, `set_check_quorum`, … | [`reconfigure`] |
//! | `commit_to_current_term`, `apply_to_current_term` | [`has_committed_in_term`], [`has_applied_in_term`], which are true only on a leader |
//! | `maybe_commit_by_vote` | built in: a refused vote includes the voter's commit index, and the candidate replies with its own if that is newer. Beside nodes of raft-rs, call [`report_committed`], unless the candidate is in a later term |
//! | `has_pending_conf` | [`has_pending_conf_change`] |
//! | `Error::ProposalDropped` | a [`ProposeError`] that gives the reason |
//! | `INVALID_ID` | `Option<NodeId>` |
//!
//! # Differences in behaviour
//!
//! - **No protoc, no C++, no build script.** The core doesn't depend on protobuf.
//! - **Nothing panics**: there is no `fatal!`, `assert!` or `unwrap` on input from peers, storage or the
//!   caller. If a follower lost its log, the leader's commit index doesn't crash it. The follower reports the
//!   loss in [`Ready::data_loss`], and [catches up](super::membership#a-lost-disk).
//! - **A new cluster needs all its voters for its first election**, because a node with an empty log may have
//!   lost its disk. See [`vouch_for_storage`] if one of them is missing.
//! - **A node counts its own vote and its own entries only once they are durable**, so a single node needs
//!   several [`Ready`]s to elect itself.
//! - **Vote requests wait for the write.**
//! - **[`has_ready()`] is true exactly if [`ready()`] isn't empty.**
//! - **[`Config::new(id, seed)`] needs a new random seed at each start.** With the same seed, a late reply to
//!   a read from before a restart could confirm a new read.
//! - **Followers reject proposals and name the leader**, unless [`forward_proposals`] is on. A forwarded
//!   proposal can be lost or arrive twice, and the follower isn't told.
//! - **Reads are confirmed by the core's own heartbeat rounds**, never by your context bytes, so a late reply
//!   to an earlier read confirms nothing.
//!
//! [`Body`]: crate::Body
//! [`ConfChangeV2::context`]: crate::ConfChangeV2::context
//! [`ConfChangeProposal::Refused`]: crate::ConfChangeProposal::Refused
//! [`Config::applied`]: crate::Config::applied
//! [`Config::new(id, seed)`]: crate::Config::new
//! [`Config`]: crate::Config
//! [`Entry`]: crate::Entry
//! [`MemoryStorage::joining()`]: crate::MemoryStorage::joining
//! [`MemoryStorage::new_cluster(voters)`]: crate::MemoryStorage::new_cluster
//! [`MemoryStorage`]: crate::MemoryStorage
//! [`Message`]: crate::Message
//! [`Payload`]: crate::Payload
//! [`ProposeError`]: crate::ProposeError
//! [`Ready::data_loss`]: crate::Ready::data_loss
//! [`Ready::snapshot_needed`]: crate::Ready::snapshot_needed
//! [`Ready`]: crate::Ready
//! [`Storage::entries(range, max_bytes)`]: crate::Storage::entries
//! [`Storage::snapshot(at_least, to)`]: crate::Storage::snapshot
//! [`StorageError::Fetching`]: crate::StorageError::Fetching
//! [`advance(ready)`]: crate::RawNode::advance
//! [`apply_conf_change`]: crate::RawNode::apply_conf_change
//! [`batch_messages`]: crate::Config::batch_messages
//! [`campaign`]: crate::RawNode::campaign
//! [`cancel_snapshot_request()`]: crate::RawNode::cancel_snapshot_request
//! [`election_ticks`]: crate::Config::election_ticks
//! [`forward_proposals`]: crate::Config::forward_proposals
//! [`has_applied_in_term`]: crate::Inspect::has_applied_in_term
//! [`has_committed_in_term`]: crate::Inspect::has_committed_in_term
//! [`has_pending_conf_change`]: crate::Inspect::has_pending_conf_change
//! [`has_ready()`]: crate::RawNode::has_ready
//! [`heartbeat_ticks`]: crate::Config::heartbeat_ticks
//! [`is_group_consistent`]: crate::Inspect::is_group_consistent
//! [`max_apply_ahead`]: crate::Config::max_apply_ahead
//! [`max_committed_bytes`]: crate::Config::max_committed_bytes
//! [`max_inflight_messages`]: crate::Config::max_inflight_messages
//! [`max_message_bytes`]: crate::Config::max_message_bytes
//! [`max_uncommitted_bytes`]: crate::Config::max_uncommitted_bytes
//! [`on_applied(i)`]: crate::RawNode::on_applied
//! [`on_entries_fetched()`]: crate::RawNode::on_entries_fetched
//! [`on_persisted(n)`]: crate::RawNode::on_persisted
//! [`persisted_messages`]: crate::Ready::persisted_messages
//! [`ping`]: crate::RawNode::ping
//! [`priority`]: crate::Config::priority
//! [`propose(data)`]: crate::RawNode::propose
//! [`propose_conf_change(change)`]: crate::RawNode::propose_conf_change
//! [`propose_conf_change`]: crate::RawNode::propose_conf_change
//! [`read_index(context, mode)`]: crate::RawNode::read_index
//! [`ready()`]: crate::RawNode::ready
//! [`reconfigure`]: crate::RawNode::reconfigure
//! [`report_committed`]: crate::RawNode::report_committed
//! [`report_snapshot`]: crate::RawNode::report_snapshot
//! [`report_unreachable`]: crate::RawNode::report_unreachable
//! [`request_covering_snapshot()`]: crate::RawNode::request_covering_snapshot
//! [`request_snapshot()`]: crate::RawNode::request_snapshot
//! [`set_commit_groups(None)`]: crate::RawNode::set_commit_groups
//! [`set_commit_groups(Some(groups))`]: crate::RawNode::set_commit_groups
//! [`set_max_inflight`]: crate::RawNode::set_max_inflight
//! [`skip_commit_broadcast`]: crate::Config::skip_commit_broadcast
//! [`storage_mut()`]: crate::RawNode::storage_mut
//! [`transfer_leader`]: crate::RawNode::transfer_leader
//! [`vouch_for_storage`]: crate::RawNode::vouch_for_storage
