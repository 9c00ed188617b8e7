//! Counts the heap allocations of each workload, and the memory of a node. Run it with
//! `cargo bench -p raft-core --bench allocations`.

use std::process::ExitCode;

use workloads::baseline::{self, Figure};
use workloads::harness::weight::{self, Weight};
use workloads::harness::{self, counting};
use workloads::ours::{Ours, Shared};

fn weigh(weight: Weight) -> Figure {
    let freed_by = |part: &mut dyn FnMut()| allocation_counter::measure(part).bytes_current.unsigned_abs();
    Figure { name: weight.name, unit: "node, in bytes", value: weight.weigh(freed_by) as f64 }
}

fn main() -> ExitCode {
    let specs = harness::chosen(harness::all::<Ours>(), |spec| spec.name);
    let mut figures = counting::count(specs, |part| allocation_counter::measure(part).count_total);
    let weights = harness::chosen(weight::all::<Ours<Shared>>(), |weight| weight.name);
    figures.extend(weights.into_iter().map(weigh));
    baseline::settle("allocations", "allocations", "", &figures)
}
