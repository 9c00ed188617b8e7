//! Measures raft-kv beside etcd, and prints a table: three servers of each on the same disk, under the same
//! workload, in turn.
//!
//! ```text
//! cargo bench -p raft-kv --bench beside_etcd [-- DIR]
//! ```
//!
//! `DIR` selects the disk; the default is the directory for temporary files. etcd must be installed; Debian's
//! package is `etcd-server`. Each client has a connection of its own to the leader and sends one request at a
//! time: to etcd over gRPC, to raft-kv over HTTP.

mod servers;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use tokio::task::JoinSet;

use servers::{Connection, Servers};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

const CLIENTS: [u64; 3] = [1, 64, 256];
const ROUNDS: usize = 5;
const TIME: Duration = Duration::from_secs(2);
const VALUE: &[u8] = &[b'v'; 128];
/// The number of different keys.
const KEYS: u64 = 1_000;

#[derive(Clone, Copy)]
enum Request {
    Write,
    Read,
}

/// The requests of one round: how many per second, and their latencies in µs.
struct Round {
    rate: f64,
    latencies: Histogram<u64>,
}

#[derive(Default)]
struct Results {
    writes: Vec<Round>,
    reads: Vec<Round>,
}

/// Sends one request after the other over each connection.
async fn run(connections: &[Connection], request: Request) -> Outcome<Round> {
    let start = Instant::now();
    let mut clients = JoinSet::new();
    for (mut key, mut connection) in (0..).zip(connections.iter().cloned()) {
        clients.spawn(async move {
            let mut latencies = Histogram::<u64>::new(3)?;
            while start.elapsed() < TIME {
                key = (key + 7) % KEYS;
                let sent = Instant::now();
                match request {
                    Request::Write => connection.put(key, VALUE).await?,
                    Request::Read => connection.get(key).await?,
                }
                latencies.record(u64::try_from(sent.elapsed().as_micros())?)?;
            }
            Outcome::Ok(latencies)
        });
    }
    let mut latencies = Histogram::new(3)?;
    while let Some(client) = clients.join_next().await {
        latencies.add(client??)?;
    }
    Ok(Round { rate: latencies.len() as f64 / start.elapsed().as_secs_f64(), latencies })
}

fn median(rounds: &[Round], of: impl Fn(&Round) -> f64) -> f64 {
    let mut all: Vec<f64> = rounds.iter().map(of).collect();
    all.sort_by(f64::total_cmp);
    all.get(all.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Returns the cells of the table.
fn cells(Results { writes, reads }: &Results) -> [String; 4] {
    let rate = |rounds| format!("{:.0}", median(rounds, |round| round.rate));
    let ms = |part| {
        let micros = median(writes, |round| round.latencies.value_at_quantile(part) as f64);
        format!("{:.1}", micros / 1_000.0)
    };
    [rate(writes), ms(0.5), ms(0.99), rate(reads)]
}

#[tokio::main]
async fn main() -> Outcome {
    // `cargo bench` adds an option of its own.
    let dir = std::env::args_os().skip(1).find(|argument| argument != "--bench");
    let dir = tempfile::tempdir_in(dir.map_or_else(std::env::temp_dir, PathBuf::from))?;
    let both = [Servers::raft_kv(dir.path())?, Servers::etcd(dir.path())?];
    for servers in &both {
        let mut connection = servers.connect(1).await?.remove(0);
        for key in 0..KEYS {
            connection.put(key, VALUE).await?;
        }
    }
    println!("Medians of {ROUNDS} rounds of {} s each, with those of etcd in brackets:\n", TIME.as_secs());
    println!("| clients | writes per second | p50 ms | p99 ms | linearizable reads per second |");
    println!("|---|---|---|---|---|");
    for clients in CLIENTS {
        let mut results = [Results::default(), Results::default()];
        for _ in 0..ROUNDS {
            for (servers, results) in both.iter().zip(&mut results) {
                let connections = servers.connect(clients).await?;
                results.writes.push(run(&connections, Request::Write).await?);
                results.reads.push(run(&connections, Request::Read).await?);
            }
        }
        let [ours, etcd] = results.each_ref().map(cells);
        print!("| {clients} |");
        ours.iter().zip(&etcd).for_each(|(ours, etcd)| print!(" {ours} ({etcd}) |"));
        println!();
    }
    Ok(())
}
