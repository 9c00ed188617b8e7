//! Runs whole nodes in this process.

#[path = "../addresses/mod.rs"]
mod addresses;
mod links;
mod members;
mod starts;
mod versions;

use std::time::Duration;

/// The longest time that a test waits for anything.
const LIMIT: Duration = Duration::from_secs(60);
