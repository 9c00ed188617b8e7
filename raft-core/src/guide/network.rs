//! [`examples/counter`]: crate::guide#files-in-the-repository
//! [`raft-core/COMPATIBILITY.md`]: crate::guide#files-in-the-repository
//! [`Config::like_etcd`]: crate::Config::like_etcd
//! [`InstallSnapshot`]: crate::InstallSnapshot
//! [`Snapshot::data`]: crate::Snapshot::data
//! [`Unreadable`]: crate::StorageError::Unreadable
//! [`Pending`]: crate::Pending
//! [`WriteFailure`]: crate::WriteFailure
//! [`commit_on_followers`]: crate::Config::commit_on_followers
//! [`forward_proposals`]: crate::Config::forward_proposals
//! [`fuzz/proof`]: crate::guide#files-in-the-repository
//! [`max_apply_ahead`]: crate::Config::max_apply_ahead
//! [`read_index`]: crate::RawNode::read_index
//! [`why_read_waits`]: crate::Inspect::why_read_waits
//! [`context`]: crate::ConfChangeV2::context
//! [`examples/tonic`]: crate::guide#files-in-the-repository
//! [`is_fatal_for_sender`]: crate::StepError::is_fatal_for_sender
//! [`is_fatal`]: crate::StepError::is_fatal
//! [`late_messages`]: crate::Inspect::late_messages
//! [`max_message_bytes`]: crate::Config::max_message_bytes
//! [`max_uncommitted_bytes`]: crate::Config::max_uncommitted_bytes
//! [`report_snapshot`]: crate::RawNode::report_snapshot
//! [`report_unreachable`]: crate::RawNode::report_unreachable
//! [`snapshot_retry_ticks`]: crate::Config::snapshot_retry_ticks
//! [`step`]: crate::RawNode::step
//! [`tick`]: crate::RawNode::tick
//! [`ticks_until_due`]: crate::RawNode::ticks_until_due
//! [`why_paused`]: crate::Inspect::why_paused
//! [a mixed cluster with etcd]: super::from_etcd#a-mixed-cluster-with-etcd
//! [commit group]: super::glossary#commit-group
//! [fetches entries]: super::storage#reading-in-the-background
//! [fences]: super::glossary#fence
//! [lost disks]: super::membership#a-lost-disk
//! [many groups]: super::many_groups
//! [ready-made storage]: super::durable_loop#large-snapshots
//! [roll calls]: super::glossary#roll-call
//! [ticket]: super::glossary#ticket
//! [order of succession]: super::glossary#order-of-succession
//!
#![doc = include_str!("../../guide/network.md")]
