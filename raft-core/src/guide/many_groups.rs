//! [`Config`]: crate::Config
//! [`HardState`]: crate::HardState
//! [`MemoryStorage::joining`]: crate::MemoryStorage::joining
//! [`RawNode`]: crate::RawNode
//! [`campaign`]: crate::RawNode::campaign
//! [`election_ticks`]: crate::Config::election_ticks
//! [`examples/split`]: crate::guide#files-in-the-repository
//! [`forget_leader`]: crate::RawNode::forget_leader
//! [`heartbeat_ticks`]: crate::Config::heartbeat_ticks
//! [`lease_reads`]: crate::Config::lease_reads
//! [`max_inflight_bytes`]: crate::Config::max_inflight_bytes
//! [`max_uncommitted_bytes`]: crate::Config::max_uncommitted_bytes
//! [`pause_entries`]: crate::RawNode::pause_entries
//! [`priority`]: crate::Config::priority
//! [`shrink_to_fit`]: crate::RawNode::shrink_to_fit
//! [`transfer_leader`]: crate::RawNode::transfer_leader
//!
#![doc = include_str!("../../guide/many_groups.md")]
