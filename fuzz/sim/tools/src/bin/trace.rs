//! Prints the steps of the protocol in a run of the simulator.

use std::process::ExitCode;

use clap::Parser;
use raft_sim::{Options, steps};

/// Prints the steps of a simulated run as a TLA+ module
#[derive(Debug, Parser)]
struct Args {
    /// Seed of the run
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Simulated seconds with faults, before everything is repaired
    #[arg(long, default_value_t = 10)]
    chaos: u64,
    /// Number of voters
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=7))]
    nodes: u64,
    /// Change the membership
    #[arg(long)]
    changes: bool,
    /// Number of steps to print
    #[arg(long, default_value_t = 500)]
    steps: usize,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let options = Options {
        seconds: args.chaos,
        nodes: Some(args.nodes),
        changes: Some(args.changes),
        ..Options::default()
    };
    match steps::record(args.seed, &options, args.steps) {
        Ok(module) => {
            print!("{module}");
            ExitCode::SUCCESS
        }
        Err(failure) => {
            eprintln!("{failure}");
            ExitCode::FAILURE
        }
    }
}
