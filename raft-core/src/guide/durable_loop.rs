//! [Fuzzing]: super::fuzzing
//! [its outcome]: super::network#writes-on-any-node
//! [network]: super::network
//! [the example `journal`]: crate::guide#files-in-the-repository
//! [the loop]: crate#the-loop
//!
#![doc = include_str!("../../guide/durable_loop.md")]
