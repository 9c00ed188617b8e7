//! [Fuzzing]: super::fuzzing
//! [network]: super::network
//! [the example `journal`]: crate::guide#files-in-the-repository
//! [the quick order]: crate#the-quick-order
//!
#![doc = include_str!("../../guide/durable_loop.md")]
