//! Counts heap allocations.

use super::{Meter, Scale, Spec, Unmeasured};
use crate::baseline::Figure;

/// Runs a closure, and returns the number of its allocations. The program supplies this, because an allocator
/// that counts would slow the other benchmarks down.
pub type Counter = fn(&mut dyn FnMut()) -> u64;

struct Allocations(Counter, u64);

impl Meter for Allocations {
    fn measure(&mut self, part: &mut dyn FnMut()) {
        self.1 += self.0(part);
    }
}

/// Returns the allocations per unit of each workload.
pub fn count(specs: Vec<Spec>, counter: Counter) -> Vec<Figure> {
    let count = |spec: Spec| {
        let mut workload = (spec.make)(Scale::Counted);
        workload.round(&mut Unmeasured);
        let mut allocations = Allocations(counter, 0);
        let units = workload.round(&mut allocations);
        workload.check();
        Figure { name: spec.name, unit: spec.unit, value: allocations.1 as f64 / units as f64 }
    };
    specs.into_iter().map(count).collect()
}
