//! The deprecated parts of the interface, which released programs use. Nothing else in this crate does.

#![allow(deprecated)]

mod from_bytes;
mod service;

pub use from_bytes::run_bytes;
pub use service::{Service, run};
