//! Measures the CPU time of each workload. Run it with `cargo bench -p raft-core --bench time`.

use workloads::{harness, ours};

fn main() {
    harness::clock::main(harness::all::<ours::Ours>());
}
