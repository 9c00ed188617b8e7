//! [`examples/counter/tests/simulated/glue.rs`]: crate::guide#files-in-the-repository
//! [`examples/counter`]: crate::guide#files-in-the-repository
//! [`fuzz/mistakes/tests/it/separate_files.rs`]: crate::guide#files-in-the-repository
//! [duty]: super::duties
//! [testing]: super::testing#test-your-loop
//!
#![doc = include_str!("../../guide/fuzzing.md")]
