//! [duty]: super::duties
//! [testing]: super::testing
//!
#![doc = include_str!("../../guide/fuzzing.md")]
