//! [`Config::like_etcd`]: crate::Config::like_etcd
//! [`Config`]: crate::Config
//! [`MemoryStorage::joining()`]: crate::MemoryStorage::joining
//! [`MemoryStorage::new_cluster(voters)`]: crate::MemoryStorage::new_cluster
//! [`NodeBuilder::start`]: crate::NodeBuilder::start
//! [`Payload::ConfChangeV2`]: crate::Payload::ConfChangeV2
//! [`ProposeError`]: crate::ProposeError
//! [`RawNode`]: crate::RawNode
//! [`ReadMode`]: crate::ReadMode
//! [`Ready::committed`]: crate::Ready::committed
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
//! [`apply_conf_change`]: crate::RawNode::apply_conf_change
//! [`async_writes`]: crate::Config::async_writes
//! [`basic_status()`]: crate::Inspect::basic_status
//! [`batch_messages = false`]: crate::Config::batch_messages
//! [`campaign`]: crate::RawNode::campaign
//! [`check_quorum_each_tick = false`]: crate::Config::check_quorum_each_tick
//! [`check_quorum`]: crate::Config::check_quorum
//! [`election_ticks`]: crate::Config::election_ticks
//! [`examples/templates/threads`]: crate::guide#files-in-the-repository
//! [`forget_leader`]: crate::RawNode::forget_leader
//! [`forward_proposals`]: crate::Config::forward_proposals
//! [`fuzz/conformance/DIVERGENCES.md`]: crate::guide#files-in-the-repository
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
//! [`on_persisted(ready.number)`]: crate::RawNode::on_persisted
//! [`persisted_messages`]: crate::Ready::persisted_messages
//! [`pre_vote`]: crate::Config::pre_vote
//! [`progress()`]: crate::Inspect::progress
//! [`propose_conf_change`]: crate::RawNode::propose_conf_change
//! [`propose`]: crate::RawNode::propose
//! [`read_index(context, mode)`]: crate::RawNode::read_index
//! [`ready()`]: crate::RawNode::ready
//! [`report_snapshot`]: crate::RawNode::report_snapshot
//! [`report_unreachable`]: crate::RawNode::report_unreachable
//! [`request_snapshot`]: crate::RawNode::request_snapshot
//! [`status()`]: crate::RawNode::status
//! [`step_down_on_removal`]: crate::Config::step_down_on_removal
//! [`step`]: crate::RawNode::step
//! [`tick`]: crate::RawNode::tick
//! [`transfer_leader`]: crate::RawNode::transfer_leader
//! [`applied`]: crate::NodeBuilder::applied
//! [`vouch_for_peers`]: crate::Interop::vouch_for_peers
//! [`vouch_for_storage`]: crate::RawNode::vouch_for_storage
//! [lost disks]: super::membership#a-lost-disk
//! [needs all its voters]: super::membership#a-new-cluster-elects-no-leader
//! [no progress]: super::network#gray-failures
//! [roll call]: super::glossary#roll-call
//!
#![doc = include_str!("../../guide/from_etcd.md")]
