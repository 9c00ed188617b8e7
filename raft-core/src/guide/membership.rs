//! [`ConfChangeProposal::Refused`]: crate::ConfChangeProposal::Refused
//! [`ConfChangeRefusal::JointPending`]: crate::ConfChangeRefusal::JointPending
//! [`ConfChangeV2::remove`]: crate::ConfChangeV2::remove
//! [`Full`]: crate::Standing::Full
//! [`Invalid`]: crate::ConfChangeRefusal::Invalid
//! [`MemoryStorage::joining`]: crate::MemoryStorage::joining
//! [`apply_conf_change`]: crate::RawNode::apply_conf_change
//! [`fuzz/proof`]: crate::guide#files-in-the-repository
//! [`propose_conf_change`]: crate::RawNode::propose_conf_change
//! [`seed`]: crate::Config::seed
//! [`standing`]: crate::BasicStatus::standing
//! [`step`]: crate::RawNode::step
//! [`sync_changes`]: crate::NodeBuilder::sync_changes
//! [`transfer_leader`]: crate::RawNode::transfer_leader
//! [`vouch_for_storage`]: crate::RawNode::vouch_for_storage
//! [`why_not_leader`]: crate::Inspect::why_not_leader
//! [`verify_storage`]: crate::NodeBuilder::verify_storage
//! [`why_not_committed`]: crate::Inspect::why_not_committed
//! [`cancel_snapshot_request`]: crate::RawNode::cancel_snapshot_request
//! [`request_covering_snapshot`]: crate::RawNode::request_covering_snapshot
//! [`snapshot_retry_ticks`]: crate::Config::snapshot_retry_ticks
//! [give way]: super::network#gray-failures
//! [steps]: crate::Ready::steps
//! [fence]: super::glossary#fence
//! [full standing]: super::glossary#full-standing
//! [mixed cluster]: super::network#mixed-clusters
//! [one node must stop]: super::network#receiving
//! [provisional]: super::glossary#provisional
//!
#![doc = include_str!("../../guide/membership.md")]
