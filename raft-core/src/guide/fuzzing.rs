//! [`examples/async-writer`]: crate::guide#files-in-the-repository
//! [`examples/counter`]: crate::guide#files-in-the-repository
//! [`examples/database`]: crate::guide#files-in-the-repository
//! [`fuzz/mistakes/tests/it/separate_files.rs`]: crate::guide#files-in-the-repository
//! [duty]: super::duties
//! [from raft-rs]: super::from_raft_rs
//! [a durable loop]: super::durable_loop
//! [checks of your own]: super::storage#detecting-damage
//! [match these calls]: super::storage#using-a-database
//! [measurements]: crate::guide#files-in-the-repository
//!
#![doc = include_str!("../../guide/fuzzing.md")]
