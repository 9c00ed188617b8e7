//! Sends the same random requests to raft-kv and to etcd, and compares every answer and every event.
//!
//! Only the ids of the cluster and its members may differ, and the term. Run it with `fuzz/clients/etcd/run`,
//! which installs etcd. A failure prints the shortest list of requests that it finds with different answers.

mod client;
mod servers;
mod steps;
mod watch;

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use client::Client;
use servers::Server;
use steps::Step;
use watch::Watcher;

/// The result of everything that can fail without a difference between the servers.
type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// The time limit for finding a shorter list of requests.
const SHRINK: Duration = Duration::from_secs(120);

/// Compares raft-kv with etcd.
#[derive(Debug, Parser)]
struct Options {
    /// The program raft-kv.
    #[arg(long, value_name = "FILE")]
    raft_kv: PathBuf,
    /// The program etcd.
    #[arg(long, default_value = "etcd", value_name = "FILE")]
    etcd: PathBuf,
    /// The seed of the first run. The next ones follow.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of runs, each with new servers.
    #[arg(long, default_value_t = 8)]
    runs: u64,
    /// The number of requests of each run.
    #[arg(long, default_value_t = 500)]
    steps: usize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match run(&Options::parse()).await {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("raft-oracle: {error}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether all answers were the same.
async fn run(options: &Options) -> Outcome<bool> {
    for seed in (0..options.runs).map(|run| options.seed.wrapping_add(run)) {
        let mut steps = steps::random(seed, options.steps);
        let Some(difference) = compare(options, &steps).await? else {
            println!("seed {seed}: {} requests, the same answers", steps.len());
            continue;
        };
        println!("seed {seed}: the answers differ after {} requests:\n{difference}", difference.at);
        println!("looking for the shortest list of requests, for at most {} s", SHRINK.as_secs());
        steps.truncate(difference.at + 1);
        let (steps, difference) = shrink(options, steps, difference).await?;
        for step in &steps {
            println!("{step:?}");
        }
        println!("{difference}");
        return Ok(false);
    }
    Ok(true)
}

/// Different answers to the same request, or different events after the last one.
struct Difference {
    at: usize,
    etcd: String,
    raft_kv: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "etcd:    {}\nraft-kv: {}", self.etcd, self.raft_kv)
    }
}

/// Removes requests as long as the answers still differ.
async fn shrink(
    options: &Options,
    mut steps: Vec<Step>,
    mut difference: Difference,
) -> Outcome<(Vec<Step>, Difference)> {
    let (start, mut size) = (Instant::now(), steps.len().div_ceil(2));
    while size > 0 {
        let mut from = 0;
        while from < steps.len() && start.elapsed() < SHRINK {
            let mut fewer = steps.clone();
            fewer.drain(from..steps.len().min(from + size));
            match compare(options, &fewer).await? {
                Some(found) => {
                    fewer.truncate(found.at + 1);
                    (steps, difference) = (fewer, found);
                }
                None => from += size,
            }
        }
        size /= 2;
    }
    Ok((steps, difference))
}

/// Starts new servers and sends them these requests.
async fn compare(options: &Options, steps: &[Step]) -> Outcome<Option<Difference>> {
    let servers = [Server::etcd(&options.etcd)?, Server::raft_kv(&options.raft_kv)?];
    let [etcd, raft_kv] = &servers;
    let mut clients = [Client::connect(etcd).await?, Client::connect(raft_kv).await?];
    let mut watchers: Vec<(i64, [Watcher; 2])> = Vec::new();
    let mut compacted = BTreeSet::new();
    for (at, step) in steps.iter().enumerate() {
        let [etcd, raft_kv] = &mut clients;
        if let Step::Watch(request) = step {
            let both = [etcd.watch(request.clone()).await?, raft_kv.watch(request.clone()).await?];
            let before = compacted.last().copied().unwrap_or_default();
            if !(1..before).contains(&request.start_revision) {
                watchers.push((before, both));
                continue;
            }
            // etcd cancels this watch only after a moment, and then names its latest compaction.
            let [etcd, raft_kv] = both;
            let (etcd, raft_kv) = (etcd.cancellation().await?, raft_kv.cancellation().await?);
            if etcd != raft_kv {
                return Ok(Some(Difference { at, etcd, raft_kv }));
            }
            continue;
        }
        if let Step::Compact(_) = step {
            // Otherwise it is a matter of timing whether a watch still gets its events, and whether etcd
            // still finds their previous values, which it looks up while it sends them.
            let revision = etcd.revision().await?;
            for watcher in watchers.iter_mut().flat_map(|(_, both)| both) {
                watcher.catch_up(revision).await?;
            }
        }
        let (etcd, raft_kv) = (etcd.send(step).await, raft_kv.send(step).await);
        if etcd != raft_kv {
            return Ok(Some(Difference { at, etcd, raft_kv }));
        }
        if let Step::Compact(request) = step
            && etcd.starts_with("CompactionResponse")
        {
            compacted.insert(request.revision);
        }
    }
    let last = steps.len().saturating_sub(1);
    let lost = if servers::loses_deletions(&options.etcd)? { compacted } else { BTreeSet::new() };
    for (before, [in_etcd, in_raft_kv]) in watchers {
        // Each watch selects its own key, so that these events come last.
        for step in watch::end(in_etcd.request()) {
            for client in &mut clients {
                client.send(&step).await;
            }
        }
        let request = format!("{:?}: ", in_etcd.request());
        let was_possible = in_etcd.request().start_revision >= before;
        let revision = clients[0].revision().await?;
        let etcd = in_etcd.events(revision, &lost).await?;
        let raft_kv = in_raft_kv.events(revision, &lost).await?;
        // etcd before 3.5.13 reports progress for a watch that is behind, so a compaction can overtake it.
        let too_late = was_possible && etcd.last().is_some_and(|last| last.starts_with("canceled"));
        if etcd != raft_kv && !too_late {
            let show = |events: Vec<String>| request.clone() + &events.join("\n  ");
            return Ok(Some(Difference { at: last, etcd: show(etcd), raft_kv: show(raft_kv) }));
        }
    }
    Ok(None)
}
