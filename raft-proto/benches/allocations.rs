//! Heap allocations per encoding and decoding: `cargo bench -p raft-proto --bench allocations`.

#[path = "../../raft-core/benches/counting/mod.rs"]
mod counting;
#[path = "../../raft-core/benches/harness/mod.rs"]
mod harness;
mod large;
mod ours;

use std::process::ExitCode;

use harness::baseline;

fn main() -> ExitCode {
    let specs = harness::chosen(ours::all(), |spec| spec.name);
    baseline::settle("allocations", "allocations", "", &counting::count(specs))
}
