//! [`ConfChangeProposal::Refused`]: crate::ConfChangeProposal::Refused
//! [`ConfChangeRefusal::JointPending`]: crate::ConfChangeRefusal::JointPending
//! [`ConfChangeV2::remove`]: crate::ConfChangeV2::remove
//! [`Full`]: crate::Standing::Full
//! [`Invalid`]: crate::ConfChangeRefusal::Invalid
//! [`MemoryStorage::joining`]: crate::MemoryStorage::joining
//! [`apply_conf_change`]: crate::RawNode::apply_conf_change
//! [`propose_conf_change`]: crate::RawNode::propose_conf_change
//! [`seed`]: crate::Config::seed
//! [`standing`]: crate::BasicStatus::standing
//! [`step`]: crate::RawNode::step
//! [`sync_changes`]: crate::NodeBuilder::sync_changes
//! [`transfer_leader`]: crate::RawNode::transfer_leader
//! [`vouch_for_storage`]: crate::RawNode::vouch_for_storage
//! [`why_not_leader`]: crate::Inspect::why_not_leader
//! [older nodes]: super::network#beside-older-nodes
//! [one node must stop]: super::network#receiving
//!
#![doc = include_str!("../../guide/membership.md")]
