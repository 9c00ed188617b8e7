//! Compares the writes per second of `Host` with those of openraft. Three nodes share tokio's default
//! runtime, sync their logs to files in `TMPDIR`, and talk over TCP on loopback. Each client is a task that
//! sends a command to the leader, waits for the answer, and sends the next.
//!
//! ```text
//! cargo run --release --manifest-path examples/runtime/host/benches/openraft/Cargo.toml
//! ```
//!
//! Each round runs both libraries, and the next one swaps their order. The table shows the medians.

mod ours;
mod theirs;

use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

const ROUNDS: usize = 7;
const TIME: Duration = Duration::from_secs(2);
const CLIENTS: [usize; 4] = [1, 64, 256, 4096];
const COMMAND_BYTES: usize = 256;

/// A running cluster of three nodes. Clones are handles to the same one.
trait Cluster: Clone + Send + 'static {
    /// Starts a node on each listener, and waits until one leads.
    async fn start(listeners: [TcpListener; 3], dir: &Path) -> Self;

    /// Writes a command, and returns the number of commands that the leader has applied so far.
    fn write(&self, command: Bytes) -> impl Future<Output = u64> + Send;

    /// Waits until every node has applied this many commands, then stops the cluster.
    async fn stop(self, applied: u64);
}

/// Returns the number of applied commands after the last write.
async fn write_until(cluster: impl Cluster, end: Instant) -> u64 {
    loop {
        let applied = cluster.write(vec![1; COMMAND_BYTES].into()).await;
        if Instant::now() >= end {
            return applied;
        }
    }
}

/// Returns the writes per second.
fn measure<C: Cluster>(clients: usize) -> f64 {
    let dir = tempfile::tempdir().unwrap();
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    Runtime::new().unwrap().block_on(async {
        let cluster = C::start(listeners, dir.path()).await;
        let before = write_until(cluster.clone(), Instant::now()).await;
        let start = Instant::now();
        let tasks: JoinSet<u64> = (0..clients).map(|_| write_until(cluster.clone(), start + TIME)).collect();
        let applied = tasks.join_all().await.into_iter().max().unwrap();
        let rate = (applied - before) as f64 / start.elapsed().as_secs_f64();
        cluster.stop(applied).await;
        rate
    })
}

fn median(mut all: Vec<f64>) -> f64 {
    all.sort_by(f64::total_cmp);
    all[all.len() / 2]
}

fn main() {
    println!("| clients | raft-host | openraft | ratio | all rounds |\n|---|---|---|---|---|");
    for clients in CLIENTS {
        let round = |number: usize| {
            if number.is_multiple_of(2) {
                (measure::<ours::Cluster>(clients), measure::<theirs::Cluster>(clients))
            } else {
                let theirs = measure::<theirs::Cluster>(clients);
                (measure::<ours::Cluster>(clients), theirs)
            }
        };
        let (ours, theirs): (Vec<f64>, Vec<f64>) = (0..ROUNDS).map(round).unzip();
        let mut ratios: Vec<f64> = ours.iter().zip(&theirs).map(|(ours, theirs)| ours / theirs).collect();
        ratios.sort_by(f64::total_cmp);
        let (lowest, highest) = (ratios[0], ratios[ROUNDS - 1]);
        let (ours, theirs, ratio) = (median(ours), median(theirs), median(ratios));
        println!("| {clients} | {ours:.0} | {theirs:.0} | {ratio:.2} | {lowest:.2} to {highest:.2} |");
    }
}
