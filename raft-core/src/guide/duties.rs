//! [`Pending`]: crate::Pending
//! [`compaction_index`]: crate::Inspect::compaction_index
//! [`fuzz/mistakes`]: crate::guide#files-in-the-repository
//! [`report_unreachable`]: crate::RawNode::report_unreachable
//! [`verify_storage`]: crate::NodeBuilder::verify_storage
//! [four further duties]: super::storage#reading-in-the-background
//! [fuzzer]: super::fuzzing
//! [glossary]: super::glossary
//! [operator]: super::membership#never-do-this
//! [transport]: super::network
//!
#![doc = include_str!("../../guide/duties.md")]
