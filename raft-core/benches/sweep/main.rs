//! Counts the instructions of the core's calls at three sizes, with valgrind. Fails if the cost of a unit
//! doubles from the middle size to the largest. Run it with `cargo bench -p raft-core --bench sweep`.

#![allow(
    clippy::arithmetic_side_effects,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a benchmark should stop if it fails"
)]

mod cases;
mod member;

use std::env;
use std::process::ExitCode;

use workloads::baseline::{self, Figure};
use workloads::harness::{chosen, valgrind};

use self::cases::CASES;

/// The limit on the cost of a unit at the largest size, as a multiple of that at the middle size.
const MAX_GROWTH: f64 = 2.0;

fn main() -> ExitCode {
    if let Some(asked) = valgrind::asked_for() {
        let (name, size) = asked.split_once('-').unwrap();
        let case = CASES.iter().find(|case| case.name == name).unwrap();
        println!("{}", (case.run)(size.parse().unwrap()));
        return ExitCode::SUCCESS;
    }
    if !valgrind::is_there() {
        println!("valgrind isn't installed: instructions are not counted");
        return ExitCode::SUCCESS;
    }
    let keep = env::var_os("CALLGRIND_OUT_DIR");
    let (mut largest, mut growing) = (Vec::new(), Vec::new());
    println!("| case | unit | sizes | instructions | growth |\n|---|---|---|---|--:|");
    for case in chosen(CASES.iter().collect(), |case| case.name) {
        let (name, unit, sizes) = (case.name, case.unit, case.sizes);
        let costs = sizes.map(|size| valgrind::count(&format!("{name}-{size}"), keep.as_deref()));
        let growth = costs[2] / costs[1];
        println!("| {name} | {unit} | {sizes:?} | {costs:.0?} | {growth:.2} |");
        largest.push(Figure { name, unit, value: costs[2] });
        growing.extend((growth >= MAX_GROWTH).then_some(name));
    }
    let verdict = baseline::settle("sweep", "instructions", &valgrind::tools(), &largest);
    if growing.is_empty() {
        return verdict;
    }
    eprintln!(
        "The cost of a unit grows with the size in {growing:?}. CALLGRIND_OUT_DIR keeps their profiles."
    );
    ExitCode::FAILURE
}
