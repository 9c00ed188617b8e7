//! The client side of raft-kv, shared by its commands and by the tests on real servers.
//!
//! * [`bench`](mod@bench): measures throughput and latency
//! * [`client`]: sends requests to a server
//! * [`connect`]: opens TCP and TLS connections
//! * [`grpc`]: calls etcd's gRPC API
//! * [`json_lines`]: reads streams of events
//! * [`output`]: prints to standard output, and tolerates a closed pipe
//! * [`ports`]: reserves ports for servers on this machine
//! * [`size`], [`time`]: parse sizes and durations on the command line

#[cfg(not(unix))]
compile_error!("This program needs Linux or macOS: on Windows, run `wsl --install` and build it inside WSL.");

pub mod bench;
pub mod client;
pub mod connect;
mod exit;
pub mod grpc;
pub mod json_lines;
pub mod output;
pub mod ports;
mod program;
mod signals;
pub mod size;
pub mod time;

use std::pin::Pin;

pub use exit::Exit;
pub use program::this_program;
pub use signals::Signals;

/// Runs a command that waits for servers or for time.
///
/// # Errors
/// Returns the errors of the command, and one if it can't start.
pub fn run<T>(command: impl Future<Output = Result<T, Exit>>) -> Result<T, Exit> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Exit::failed(format!("can't start: {error}")))?;
    // With a single type of command, the compiler makes only one copy of tokio's code for it.
    let command: Pin<Box<dyn Future<Output = _>>> = Box::pin(command);
    runtime.block_on(command)
}
