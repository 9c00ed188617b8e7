//! [`MemoryStorage::joining`]: crate::MemoryStorage::joining
//! [`Standing`]: crate::Standing
//! [`set_commit_groups`]: crate::RawNode::set_commit_groups
//! [`vouch_for_peers`]: crate::Interop::vouch_for_peers
//! [`vouch_for_storage`]: crate::RawNode::vouch_for_storage
//! [lose its disk]: super::membership#a-lost-disk
//!
#![doc = include_str!("../../guide/glossary.md")]
