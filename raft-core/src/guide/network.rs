//! [Logging]: super::logging#troubleshooting
//! [`Config::like_etcd`]: crate::Config::like_etcd
//! [`Pending`]: crate::Pending
//! [`WriteFailure`]: crate::WriteFailure
//! [`commit_on_followers`]: crate::Config::commit_on_followers
//! [`context`]: crate::ConfChangeV2::context
//! [`examples/templates/counter`]: crate::guide#files-in-the-repository
//! [`examples/templates/tonic`]: crate::guide#files-in-the-repository
//! [`forward_proposals`]: crate::Config::forward_proposals
//! [`is_fatal_for_sender`]: crate::StepError::is_fatal_for_sender
//! [`is_fatal`]: crate::StepError::is_fatal
//! [`max_inflight_messages`]: crate::Config::max_inflight_messages
//! [`max_message_bytes`]: crate::Config::max_message_bytes
//! [`max_uncommitted_bytes`]: crate::Config::max_uncommitted_bytes
//! [`raft-core/tests/it/many_groups/hung_leader.rs`]: crate::guide#files-in-the-repository
//! [`read_index`]: crate::RawNode::read_index
//! [`report_snapshot`]: crate::RawNode::report_snapshot
//! [`report_unreachable`]: crate::RawNode::report_unreachable
//! [`snapshot_retry_ticks`]: crate::Config::snapshot_retry_ticks
//! [`step`]: crate::RawNode::step
//! [`tick`]: crate::RawNode::tick
//! [a storage of your own]: super::storage#taking-snapshots
//! [streams snapshots]: super::durable_loop#large-snapshots
//!
#![doc = include_str!("../../guide/network.md")]
