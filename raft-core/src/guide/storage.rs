//! [`ConfState`]: crate::ConfState
//! [`Config::applied`]: crate::Config::applied
//! [`InitialState`]: crate::InitialState
//! [`MemoryStorage`]: crate::MemoryStorage
//! [`RawNode::new`]: crate::RawNode::new
//! [`Ready::steps`]: crate::Ready::steps
//! [`Ready`]: crate::Ready
//! [`SnapshotTemporarilyUnavailable`]: crate::StorageError::SnapshotTemporarilyUnavailable
//! [`StartError::AppliedOutsideLog`]: crate::StartError::AppliedOutsideLog
//! [`StartError::OutdatedConfState`]: crate::StartError::OutdatedConfState
//! [`Storage::snapshot`]: crate::Storage::snapshot
//! [`Storage`]: crate::Storage
//! [`catching_up`]: crate::HardState::catching_up
//! [`compaction_index`]: crate::Inspect::compaction_index
//! [`membership`]: super::membership#a-lost-disk
//! [`must_sync`]: crate::Ready::must_sync
//! [`network`]: super::network#snapshots
//! [`persist`]: crate::MemoryStorage::persist
//! [`raft_core::proto::wire`]: crate#features
//! [`ready()`]: crate::RawNode::ready
//! [`snapshot_needed`]: crate::Ready::snapshot_needed
//! [`verify_storage`]: crate::NodeBuilder::verify_storage
//! [`why_paused`]: crate::Inspect::why_paused
//! [a test with crashes]: super::testing
//! [testing]: super::testing
//! [the crate documentation]: crate#writing-in-the-background
//!
#![doc = include_str!("../../guide/storage.md")]
