//! Counts the instructions of each workload with valgrind. Run it with
//! `cargo bench -p raft-core --bench instructions`.

use std::process::ExitCode;

use workloads::{harness, ours};

fn main() -> ExitCode {
    harness::valgrind::main(harness::all::<ours::Ours>())
}
