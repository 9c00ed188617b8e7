//! [`ConfChangeV2::remove`]: crate::ConfChangeV2::remove
//! [`Full`]: crate::Standing::Full
//! [`Invalid`]: crate::ConfChangeRefusal::Invalid
//! [`MemoryStorage::joining`]: crate::MemoryStorage::joining
//! [`apply_conf_change`]: crate::RawNode::apply_conf_change
//! [`cancel_snapshot_request`]: crate::RawNode::cancel_snapshot_request
//! [`request_covering_snapshot`]: crate::RawNode::request_covering_snapshot
//! [`require_new_quorum`]: crate::NodeBuilder::require_new_quorum
//! [`snapshot_retry_ticks`]: crate::Config::snapshot_retry_ticks
//! [`standing`]: crate::BasicStatus::standing
//! [`transfer_leader`]: crate::RawNode::transfer_leader
//! [`vouch_for_storage`]: crate::RawNode::vouch_for_storage
//! [`why_not_committed`]: crate::Inspect::why_not_committed
//! [`why_not_leader`]: crate::Inspect::why_not_leader
//! [gave way]: super::network#gray-failures
//! [steps]: crate::Ready::steps
//!
#![doc = include_str!("../../guide/membership.md")]
