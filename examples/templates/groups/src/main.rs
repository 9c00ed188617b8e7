//! Runs 300 replicated counters on three nodes, and measures what they cost:
//!
//! ```text
//! cargo run --release -p raft-example-groups [GROUPS]
//! ```
//!
//! Each counter is a group with its own log and leader. The groups of a node share its threads, its log files
//! and its connections. `node.rs` shows how to start them.

mod node;

use std::error::Error;
use std::thread::sleep;
use std::time::{Duration, Instant};

use raft_example_groups::Cluster;

const USAGE: &str = "usage: raft-example-groups [GROUPS]";

/// The maximum number of groups that are written to at the same time.
const ACTIVE: u64 = 1_000;
/// The number of concurrent writers in each of them.
const WRITERS: u64 = 10;
/// The duration of each measurement.
const SECONDS: u64 = 10;
/// The number of entries after which a group makes a snapshot.
const SNAPSHOT_EVERY: u64 = 10_000;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.as_slice() {
        [first, rest @ ..] if first == "bootstrap" || first == "start" => node::run(first, rest),
        [] => measure(300),
        [groups] => measure(groups.parse().map_err(|_| USAGE)?),
        _ => Err(USAGE.into()),
    }
}

fn measure(groups: u64) -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let start = Instant::now();
    let mut cluster = Cluster::start(std::env::current_exe()?, dir.path(), groups, SNAPSHOT_EVERY)?;
    println!("three nodes with {groups} groups each: started after {:.1} s", start.elapsed().as_secs_f64());
    fall_asleep(&mut cluster)?;
    println!("idle after {:.1} s", start.elapsed().as_secs_f64());
    println!("memory per group and node, bytes: {}", cluster.ask_all("memory")?.join(", "));

    let before = numbers(&cluster.ask_all("cpu")?)?;
    sleep(Duration::from_secs(SECONDS));
    let after = numbers(&cluster.ask_all("cpu")?)?;
    let used =
        before.iter().zip(after).map(|(before, after)| (after - before) as f64 / (SECONDS * 10) as f64);
    let used: Vec<String> = used.map(|percent| format!("{percent:.1}")).collect();
    println!("idle CPU of each node, percent of a core: {}", used.join(", "));

    // One group, many with the same load, and one with the load of all.
    let active = groups.min(ACTIVE);
    for (groups, writers) in [(1, WRITERS), (active, WRITERS), (1, active * WRITERS)] {
        let written = numbers(&cluster.ask_all(&format!("load {groups} {writers} {SECONDS}"))?)?;
        let rate = written.iter().sum::<u64>() / SECONDS;
        println!("active groups: {groups}, with {writers} writers each: {rate} writes per second");
    }
    Ok(())
}

/// Waits until all groups have elected a leader and are asleep.
fn fall_asleep(cluster: &mut Cluster) -> Result<(), Box<dyn Error>> {
    // A node that is busy with elections returns an error.
    while cluster.ask_all("awake")?.iter().any(|awake| awake != "0") {
        sleep(Duration::from_millis(100));
    }
    Ok(())
}

fn numbers(answers: &[String]) -> Result<Vec<u64>, Box<dyn Error>> {
    answers.iter().map(|answer| answer.parse().map_err(|_| answer.clone().into())).collect()
}
