//! The tests of raft-host. They are one program, so that those which compute run while others wait.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
#![allow(deprecated)]

#[path = "../addresses/mod.rs"]
mod addresses;
mod disk;
mod nodes;
mod open_files;
mod simulated;
mod simulation;

use raft_host::{Host, HostBuilder, Machine, Options, StartError};

/// Sets up a node that ends with its test.
fn builder<M: Machine>(options: Options) -> HostBuilder<M> {
    cases::raise_file_limit();
    let log = options.log.clone();
    Host::builder(options).log(log).stop_on_drop(true)
}

async fn start<M: Machine>(options: Options, machine: M) -> Result<Host<M>, StartError> {
    builder(options).start(machine).await
}
