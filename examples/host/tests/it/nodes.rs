//! Runs whole nodes in this process.

mod copies;
mod links;
mod members;
mod services;
mod starts;
mod versions;

use std::time::Duration;

use crate::addresses;

/// The longest time that a test waits for anything.
const LIMIT: Duration = Duration::from_secs(60);
