//! The tests of raft-host. They are one program, so that those which compute run while others wait.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "../addresses/mod.rs"]
mod addresses;
mod disk;
mod nodes;
mod open_files;
mod simulated;
mod simulation;
