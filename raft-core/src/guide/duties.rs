//! [The template]: super::durable_loop
//! [`Pending`]: crate::Pending
//! [`compaction_index`]: crate::Inspect::compaction_index
//! [`report_unreachable`]: crate::RawNode::report_unreachable
//! [fuzzer]: super::fuzzing
//! [safety rules]: super::safety_rules
//! [sessions]: crate#retries
//! [transport]: super::network
//!
#![doc = include_str!("../../guide/duties.md")]
