//! [`fuzz/mistakes/tests/it/durable_state`]: crate::guide#files-in-the-repository
//! [`snapshot_retry_ticks`]: crate::Config::snapshot_retry_ticks
//! [The storage chapter]: crate::guide::storage#using-a-database
//! [a lost disk]: crate::guide::membership#a-lost-disk
//! [detect damage]: crate::guide::storage#detecting-damage
//! [recognises retries]: crate#retries
//! [the durable loop]: crate::guide::durable_loop
//! [the fuzzer]: crate::guide::fuzzing
//!
#![doc = include_str!("../../guide/durable_state.md")]
