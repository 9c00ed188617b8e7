//! Prints the results of this core and of the `raft` crate on the simulated network. With the argument
//! `trial`, runs the `raft` crate in a random world, for `raft-core/benches/worlds`.

mod theirs;

use workloads::simulated;

fn main() -> std::process::ExitCode {
    if let Some(code) = simulated::worlds::command::run::<theirs::Theirs>() {
        return code;
    }
    println!("| case | limit, ms | raft-core | raft-rs |\n|---|--:|--:|--:|");
    for (ours, theirs) in simulated::chosen::<simulated::Ours>().zip(simulated::chosen::<theirs::Theirs>()) {
        let [(own, limit), (other, _)] = [&ours, &theirs].map(|case: &simulated::Case| (case.run)());
        let decimals = usize::from(limit < 10.0);
        println!("| {} | {limit:.decimals$} | {:.2}× | {:.2}× |", ours.name, own / limit, other / limit);
    }
    std::process::ExitCode::SUCCESS
}
