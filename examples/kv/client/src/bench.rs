//! `raft-kv bench`: measures a cluster's throughput and latency.
//!
//! * `load`: the clients
//! * `report`: the table at the end, including what the servers counted during the run

mod load;
mod report;

use std::time::Duration;

use crate::client::{Ask, Client, ReadConsistency};
use crate::time::seconds;
use crate::{Exit, Signals, say};
use clap::Args;

use load::Load;
use report::{Counts, Report};

/// Timeout for a node's status in milliseconds. The node is busy, so this is generous.
const STATUS: u64 = 10_000;

/// The clients of the benchmark and their requests.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Number of concurrent clients. Each sends one request at a time.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=4_000))]
    pub clients: u32,
    /// Duration of the benchmark, such as `10s`, `500ms` or `2m`.
    #[arg(long = "for", default_value = "10s", value_name = "TIME", value_parser = seconds)]
    pub time: Duration,
    /// Stop after this many writes instead of after a duration.
    #[arg(long, conflicts_with = "time", value_parser = clap::value_parser!(u64).range(1..))]
    pub writes: Option<u64>,
    /// Size of each written value.
    #[arg(long, default_value_t = 128, value_name = "SIZE", value_parser = crate::size::bytes(1..=u64::MAX))]
    pub value_bytes: u64,
    /// Share of requests that are reads. They read keys that were written before.
    #[arg(long, default_value_t = 0, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(0..=100))]
    pub reads: u32,
    /// Consistency of the reads.
    #[arg(long, default_value = "linearizable", value_name = "HOW")]
    pub consistency: ReadConsistency,
    /// Number of distinct keys, written round-robin.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub keys: u64,
    /// Spread clients over all nodes instead of sending everything to the leader.
    #[arg(long)]
    pub spread: bool,
}

/// Measures the cluster with these nodes, each given as `HOST:PORT`, and prints the report. `limit` is the
/// servers' timeout for each request.
///
/// # Errors
/// Returns an error if a node can't be reached, or if no request succeeded.
pub async fn measure(
    options: &Options,
    client: &Client,
    hosts: &[String],
    limit: Duration,
    signals: &mut Signals,
) -> Result<(), Exit> {
    let before = counts(client, hosts).await?;
    let leader = hosts.iter().zip(&before).find(|(_, counts)| counts.leads);
    let targets = match leader {
        Some((host, _)) if !options.spread => vec![host.clone()],
        Some(_) | None => hosts.to_vec(),
    };
    say!("raft-kv bench: {}", plan(options, client, &targets));
    if is_unoptimised(client, hosts).await {
        say!(
            "raft-kv bench: warning: the servers aren't optimised, and write about a third as much as they could; \
             start them with `cargo run --release -p raft-kv --`, or install them"
        );
    }
    let outcome = Load::new(options, client, targets, limit)?.run(signals).await;
    // If a node is gone by now, still report what the clients measured.
    let after = counts(client, hosts).await;
    let servers = after.as_ref().map(|after| (before.as_slice(), after.as_slice())).ok();
    say!("{}", Report { outcome: &outcome, servers });
    after?;
    if outcome.tally.done() == 0 && outcome.signal.is_none() {
        return Err(Exit::failed("no request succeeded"));
    }
    Ok(())
}

/// Returns whether a server says that it was built without optimisation, as by `cargo kv`.
async fn is_unoptimised(client: &Client, hosts: &[String]) -> bool {
    for host in hosts {
        let metrics = client.send(host, &Ask::get("/metrics").within(STATUS)).await;
        if metrics
            .is_ok_and(|metrics| String::from_utf8_lossy(&metrics.body).contains("\nraft_kv_optimised 0"))
        {
            return true;
        }
    }
    false
}

/// Describes the benchmark in one sentence.
fn plan(options: &Options, client: &Client, targets: &[String]) -> String {
    let until = match options.writes {
        Some(writes) => format!("until {writes} writes are done"),
        None => format!("for {} s", options.time.as_secs_f64()),
    };
    let reads = match options.reads {
        0 => String::new(),
        reads => format!(", {reads} % {} reads", options.consistency.name()),
    };
    let targets: Vec<String> =
        targets.iter().map(|target| format!("{}://{target}", client.scheme())).collect();
    format!(
        "{} clients on {}, values of {} bytes{reads}, {until}",
        options.clients,
        targets.join(", "),
        options.value_bytes
    )
}

/// Returns the counters of each node since its start.
///
/// # Errors
/// Returns an error if a node doesn't respond.
async fn counts(client: &Client, hosts: &[String]) -> Result<Vec<Counts>, Exit> {
    let mut all = Vec::new();
    for host in hosts {
        let status = client.send(host, &Ask::get("/status").within(STATUS)).await;
        let status = status.map_err(|trouble| Exit::Unavailable(format!("{host} {}", trouble.why())))?;
        let counts = Counts::of(&status.json());
        all.push(counts.ok_or_else(|| Exit::failed(format!("{host} doesn't run this version of raft-kv")))?);
    }
    Ok(all)
}
