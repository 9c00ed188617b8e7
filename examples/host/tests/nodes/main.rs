//! Runs whole nodes in this process. These tests mostly wait, so they are one program and run side by side.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "../addresses/mod.rs"]
mod addresses;
mod links;
mod members;
mod starts;
mod versions;

use std::time::Duration;

/// The longest time that a test waits for anything.
const LIMIT: Duration = Duration::from_secs(60);
