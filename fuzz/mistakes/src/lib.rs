//! Event loops with planted mistakes. Each loop has a list, such as `counter.txt`.
//!
//! A mistake there has three lines: `DUTY/NAME`, an expression that occurs once in the loop, and the
//! expression that replaces it. If one expression contains another, the longer one comes first. A change with
//! `harmless` in place of a duty must raise no alarm, and `harmless/LOOP` changes nothing. A mistake that
//! neglects two duties has both, with `+` between them.
//!
//! `rare.rs` has more, which take longer to find. Each function panics if it gets another name.

mod rare;

use std::cell::Cell;

use raft_kit::{EventLoop, Finding, Plan, Summary};

include!(concat!(env!("OUT_DIR"), "/loops.rs"));

thread_local! {
    static PLANTED: Cell<usize> = const { Cell::new(0) };
}

/// The kit's functions for one loop.
struct Kit {
    run: fn(&Plan) -> Result<Summary, Box<Finding>>,
    fuzz: fn(&[u8]),
    trace: fn(&str),
}

const fn kit<L: EventLoop>() -> Kit {
    Kit { run: Plan::run::<L>, fuzz: raft_kit::fuzz::<L>, trace: raft_kit::trace::<L> }
}

fn plant(name: &str) -> &'static Kit {
    if let Some((_, events)) = rare::MISTAKES.iter().find(|(it, _)| *it == name) {
        plant("harmless/counter");
        rare::EVENTS.set(events);
        return const { &kit::<rare::Simulated>() };
    }
    let number = MISTAKES.iter().position(|it| *it == name);
    PLANTED.set(number.unwrap_or_else(|| panic!("there is no mistake {name:?}: choose one of {MISTAKES:?}")));
    &KITS[PLANTED.get()]
}

fn is_planted(number: usize) -> bool {
    PLANTED.get() == number
}

/// Runs a plan on the loop with this mistake.
pub fn run(mistake: &str, plan: &Plan) -> Result<Summary, Box<Finding>> {
    (plant(mistake).run)(plan)
}

/// Runs a fuzzer's input on the loop with this mistake, and panics with the shrunk finding. Use one
/// mistake on each thread.
pub fn fuzz(mistake: &str, data: &[u8]) {
    (plant(mistake).fuzz)(data);
}

/// Runs a plan on the loop with this mistake, prints its trace, and panics with any finding.
pub fn trace(mistake: &str, plan: &str) {
    (plant(mistake).trace)(plan);
}
