//! Instructions per encoding and decoding, as counted by valgrind.
//!
//! Run it with `cargo bench -p raft-proto --bench instructions`.

#[path = "../../raft-core/benches/harness/mod.rs"]
mod harness;
mod large;
mod ours;

use std::process::ExitCode;

fn main() -> ExitCode {
    harness::valgrind::main(ours::all())
}
