//! Latency, failover and throughput on a simulated network, as multiples of their physical limits.

use workloads::{baseline, simulated};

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
