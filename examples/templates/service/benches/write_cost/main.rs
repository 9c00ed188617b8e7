//! Compares a write on raft-host with the least that a durable, replicated write costs on this machine:
//!
//! ```text
//! cargo bench --profile release -p raft-example-service --bench write_cost -- [SECONDS [ROUNDS]]
//! ```
//!
//! Each side is a cluster of three processes. Each round runs every case once, and the table shows the
//! medians. The files go into the temporary directory: if that is in memory, set `TMPDIR` to one on a disk.

mod bare;
mod cluster;
mod hosted;
mod looped;
mod node;

use std::time::Duration;

use cluster::{Cluster, Sample};
use node::Result;

const USAGE: &str = "usage: write_cost [SECONDS [ROUNDS]]";

/// The place of the writers.
#[derive(Clone, Copy)]
enum On {
    Bare,
    Loop,
    Leader,
    Follower,
}

/// The number of writers, and their place. The first case is the reference of the ratios.
const CASES: [(usize, On); 7] = [
    (1, On::Bare),
    (1, On::Loop),
    (1, On::Leader),
    (1, On::Follower),
    (4, On::Leader),
    (256, On::Leader),
    (256, On::Follower),
];

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|it| it != "--bench").collect();
    let (seconds, rounds) = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["bare", dir] => return node::serve::<bare::Bare>(dir.as_ref()),
        ["hosted", dir] => return node::serve::<hosted::Hosted>(dir.as_ref()),
        ["looped", dir] => return node::serve::<looped::Looped>(dir.as_ref()),
        [] => ("1", "7"),
        [seconds] => (seconds, "7"),
        [seconds, rounds, ..] => (seconds, rounds),
    };
    let time = seconds.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    print(&measure(time.ok_or(USAGE)?, rounds.parse().map_err(|_| USAGE)?)?);
    Ok(())
}

fn measure(time: Duration, count: usize) -> Result<Vec<Vec<Sample>>> {
    let (mut bare, mut hosted) = (Cluster::start("bare")?, Cluster::start("hosted")?);
    let mut looped = Cluster::start("looped")?;
    let round = |number| {
        eprintln!("round {number} of {count}");
        let samples = CASES.iter().map(|&(writers, on)| match on {
            On::Bare => bare.measure(0, writers, time),
            On::Loop => looped.measure(0, writers, time),
            On::Leader => hosted.measure(0, writers, time),
            On::Follower => hosted.measure(1, writers, time),
        });
        samples.collect()
    };
    (1..=count.max(1)).map(round).collect()
}

fn print(rounds: &[Vec<Sample>]) {
    println!("| writers | on | writes per second | ratio | CPU time of a write, µs | ratio |");
    println!("|--:|---|--:|--:|--:|--:|");
    for (case, (writers, on)) in CASES.into_iter().enumerate() {
        let columns = |figure: fn(&Sample) -> f64, decimals: usize| {
            let own = median(rounds.iter().map(|round| figure(&round[case])));
            let ratio = median(rounds.iter().map(|round| figure(&round[case]) / figure(&round[0])));
            format!("{own:.decimals$} | {ratio:.2}")
        };
        let on = match on {
            On::Bare => "bare processes",
            On::Loop => "the leader, in a blocking loop",
            On::Leader => "the leader",
            On::Follower => "a follower",
        };
        println!(
            "| {writers} | {on} | {} | {} |",
            columns(|it| it.per_second, 0),
            columns(|it| it.cpu_micros, 1)
        );
    }
    let ratio = median(rounds.iter().map(|round| round[6].cpu_micros / round[5].cpu_micros));
    println!("\nWith 256 writers, a write through a follower takes {ratio:.2} times the CPU time.");
}

fn median(figures: impl Iterator<Item = f64>) -> f64 {
    let mut figures: Vec<f64> = figures.collect();
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}
