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
    if simulated::worlds::run::<simulated::Ours>() {
        return std::process::ExitCode::SUCCESS;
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
