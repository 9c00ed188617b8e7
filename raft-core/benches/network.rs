//! Latency, failover and throughput on a simulated network, as multiples of their physical limits.

#![allow(
    clippy::arithmetic_side_effects,
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a benchmark should stop if it fails"
)]

#[path = "harness/baseline.rs"]
mod baseline;
mod simulated;

fn main() -> std::process::ExitCode {
    if let Some(code) = simulated::worlds::command::run::<simulated::Ours>() {
        return code;
    }
    let figure = |case: simulated::Case| {
        let (time, limit) = (case.run)();
        baseline::Figure { name: case.name, unit: "limit", value: time / limit }
    };
    baseline::settle(
        "network",
        "time",
        "",
        &simulated::chosen::<simulated::Ours>().map(figure).collect::<Vec<_>>(),
    )
}
