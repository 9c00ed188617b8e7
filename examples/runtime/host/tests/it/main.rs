//! The tests of raft-host. They are one program, so that those which compute run while others wait.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod disk;
mod machines;
mod nodes;
mod simulated;
mod simulation;

/// The longest time that a test waits for anything.
const LIMIT: std::time::Duration = std::time::Duration::from_secs(60);
