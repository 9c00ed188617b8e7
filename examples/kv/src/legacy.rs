//! The deprecated parts of the interface, which released programs use. Nothing else in this crate does.

#![allow(deprecated)]

pub mod attempts;
