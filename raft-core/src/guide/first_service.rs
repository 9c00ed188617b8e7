//! [`Config::applied`]: crate::Config::applied
//! [`Entry::data`]: crate::Entry::data
//! [`Pending`]: crate::Pending
//! [`ProposeError::NotLeader`]: crate::ProposeError::NotLeader
//! [`Ready`]: crate::Ready
//! [`Standing`]: crate::Standing
//! [`propose`]: crate::RawNode::propose
//! [`snapshot_needed`]: crate::Ready::snapshot_needed
//! [crate documentation]: crate#the-loop
//! [how much it may remove]: super::storage#compaction
//! [lost its disk]: super::membership#a-lost-disk
//! [network]: super::network
//! [reads]: super::reads
//! [storage]: super::storage
//!
#![doc = include_str!("../../guide/first_service.md")]
