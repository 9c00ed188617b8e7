//! [`Ready`]: crate::Ready
//! [`Storage`]: crate::Storage
//! [`examples/templates/no-std`]: crate::guide#files-in-the-repository
//! [`tick`]: crate::RawNode::tick
//! [`ticks_until_due`]: crate::RawNode::ticks_until_due
//! [seed]: crate::Config::seed
//! [send snapshots in pieces]: super::storage#taking-snapshots
//! [storage]: super::storage
//!
#![doc = include_str!("../../guide/no_std.md")]
