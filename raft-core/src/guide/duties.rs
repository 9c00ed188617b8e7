//! [`Pending`]: crate::Pending
//! [`compaction_index`]: crate::Inspect::compaction_index
//! [`verify_storage`]: crate::NodeBuilder::verify_storage
//! [fuzzer]: super::fuzzing
//! [operator]: super::membership#never-do-this
//! [transport]: super::network
//!
#![doc = include_str!("../../guide/duties.md")]
