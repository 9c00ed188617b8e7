//! Instructions per encoding and decoding, as counted by valgrind.
//!
//! Run it with `cargo bench -p raft-proto --bench instructions`.

use std::process::ExitCode;

use workloads::{harness, our_codec};

fn main() -> ExitCode {
    harness::valgrind::main(our_codec::all())
}
