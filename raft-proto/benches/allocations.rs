//! Heap allocations per encoding and decoding: `cargo bench -p raft-proto --bench allocations`.

use std::process::ExitCode;

use workloads::harness::{self, counting};
use workloads::{baseline, our_codec};

fn main() -> ExitCode {
    let specs = harness::chosen(our_codec::all(), |spec| spec.name);
    let figures = counting::count(specs, |part| allocation_counter::measure(part).count_total);
    baseline::settle("allocations", "allocations", "", &figures)
}
