//! The counter example with the mistakes of `mistakes.txt`. Each function panics if it gets another name.

use std::cell::Cell;

use raft_sim::program::{Finding, Plan, Summary};

use glue::Simulated;

include!(concat!(env!("OUT_DIR"), "/counter.rs"));

thread_local! {
    static PLANTED: Cell<usize> = const { Cell::new(0) };
}

fn plant(name: &str) {
    let number = MISTAKES.iter().position(|it| *it == name);
    PLANTED.set(number.unwrap_or_else(|| panic!("there is no mistake {name:?}: choose one of {MISTAKES:?}")));
}

fn is_planted(number: usize) -> bool {
    PLANTED.get() == number
}

/// Runs a plan on the counter with this mistake.
pub fn run(mistake: &str, plan: &Plan) -> Result<Summary, Box<Finding>> {
    plant(mistake);
    plan.run::<Simulated>()
}

/// Runs a fuzzer's input on the counter with this mistake, and panics with the shrunk finding.
pub fn fuzz(mistake: &str, data: &[u8]) {
    plant(mistake);
    raft_sim::program::fuzz::<Simulated>(data);
}
