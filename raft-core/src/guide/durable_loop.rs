//! [Fuzzing]: super::fuzzing
//! [Network]: super::network
//! [in a database]: crate::guide::durable_state
//! [its outcome]: super::network#writes-on-any-node
//! [recognise a repeated command]: crate#retries
//! [the example `journal`]: crate::guide#files-in-the-repository
//! [the loop]: crate#the-loop
//!
#![doc = include_str!("../../guide/durable_loop.md")]
