//! [The fuzzer]: super::fuzzing
//! [`campaign`]: crate::RawNode::campaign
//! [`examples/templates/counter/src/log/tests.rs`]: crate::guide#files-in-the-repository
//! [`examples/templates/counter/tests/kill.rs`]: crate::guide#files-in-the-repository
//! [`examples/templates/database`]: crate::guide#files-in-the-repository
//! [`fuzz/sim/testsuite/tests/it/ledger.rs`]: crate::guide#files-in-the-repository
//! [a target]: super::fuzzing#search-for-longer
//! [raft-host]: crate::guide#files-in-the-repository
//!
#![doc = include_str!("../../guide/testing.md")]
