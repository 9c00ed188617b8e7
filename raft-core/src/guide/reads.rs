//! [`Pending`]: crate::Pending
//! [`ReadMode::Lease`]: crate::ReadMode::Lease
//! [`ReadMode::Quorum`]: crate::ReadMode::Quorum
//! [`lease_drift_ticks`]: crate::Config::lease_drift_ticks
//! [`lease_reads`]: crate::Config::lease_reads
//! [`read_index`]: crate::RawNode::read_index
//! [`why_read_waits`]: crate::Inspect::why_read_waits
//!
#![doc = include_str!("../../guide/reads.md")]
