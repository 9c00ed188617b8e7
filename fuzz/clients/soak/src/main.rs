//! A soak test: runs raft-kv for an hour, and checks that nothing keeps growing. `README.md` has the method.
//!
//! * [`verdict`]: the measured quantities, and how much each may grow
//! * [`node`]: a server, and its use of resources
//! * [`load`]: the clients

mod load;
mod node;
mod verdict;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use raft_kv_client::client::Client;
use raft_kv_client::time::seconds;
use raft_kv_client::{Exit, Signals, say};
use tokio::time::{Instant, sleep_until};

use load::Load;
use node::Node;
use verdict::{CYCLES, Quantity, Verdict};

/// The steps of a cycle, which are equally long. Node 1 never restarts, so that its leaks add up.
const STEPS: [Step; 6] =
    [Step::Lead(1), Step::Kill(2), Step::Start(2), Step::Lead(3), Step::Stop(3), Step::Start(3)];
/// The number of measurements in each step.
const SAMPLES: u32 = 20;
/// The shortest run. Its first quarter is just long enough to fill the servers' caches and log files.
const MIN_TIME: Duration = Duration::from_secs(10 * 60);

/// Runs raft-kv under a steady load. Fails unless memory, disk space, open files, threads and latency level
/// off.
#[derive(Parser)]
struct Options {
    /// Duration, at least `10m`.
    #[arg(long = "for", default_value = "1h", value_name = "TIME", value_parser = duration)]
    time: Duration,
    /// The binary of raft-kv.
    #[arg(long, value_name = "FILE")]
    raft_kv: PathBuf,
}

fn duration(text: &str) -> Result<Duration, String> {
    let short = || format!("must be at least {}m, because the servers must warm up", MIN_TIME.as_secs() / 60);
    Some(seconds(text)?).filter(|time| *time >= MIN_TIME).ok_or_else(short)
}

/// An action on the node with this id.
#[derive(Clone, Copy)]
enum Step {
    Lead(usize),
    Kill(usize),
    Stop(usize),
    Start(usize),
}

fn main() -> ExitCode {
    let Err(exit) = run(&Options::parse()) else { return ExitCode::SUCCESS };
    eprintln!("{}", exit.message());
    exit.code().into()
}

/// Runs the test. Keeps the servers' data and logs if it fails.
fn run(options: &Options) -> Result<(), Exit> {
    let dir = tempfile::Builder::new().prefix("raft-soak-").tempdir().map_err(Exit::failed)?;
    // The clients get a thread of their own, so that measuring doesn't add to their latency.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let result = runtime.map_err(Exit::failed)?.block_on(async {
        let mut signals = Signals::listen()?;
        tokio::select! {
            result = soak(options, dir.path()) => Ok(result),
            signal = signals.next() => Err(Exit::failed(signal)),
        }
    })?;
    result.map_err(|why| Exit::failed(format!("{}; see {}", why.message(), dir.keep().display())))
}

async fn soak(options: &Options, dir: &Path) -> Result<(), Exit> {
    let period = options.time / CYCLES as u32;
    say!("soaking 3 nodes in {}: {CYCLES} cycles of {} s", dir.display(), period.as_secs());
    let http = Client::for_restarts(None, None).map_err(Exit::Failed)?;
    let mut nodes = Node::cluster(&options.raft_kv, dir)?;
    nodes.iter_mut().try_for_each(Node::start)?;
    nodes[0].lead(&http).await?;
    load::fill_sessions(&http, nodes[0].http.addr).await?;
    let (load, mut verdict) = (Load::start(&http, &nodes), Verdict::default());
    for cycle in 0..CYCLES {
        for step in STEPS {
            let start = Instant::now();
            match step {
                Step::Lead(id) => nodes[id - 1].lead(&http).await?,
                Step::Kill(id) => nodes[id - 1].kill(),
                Step::Stop(id) => nodes[id - 1].stop().await?,
                Step::Start(id) => nodes[id - 1].start()?,
            }
            for sample in 1..=SAMPLES {
                sleep_until(start + period / STEPS.len() as u32 * sample / SAMPLES).await;
                for node in &mut nodes {
                    for (quantity, value) in node.measure()? {
                        verdict.record(cycle, quantity, node.id, value);
                    }
                }
            }
        }
        let latencies = load.end_cycle()?;
        for (node, latency) in &latencies {
            for quantity in [Quantity::MedianLatency, Quantity::TailLatency] {
                verdict.record(cycle, quantity, *node, latency.as_secs_f64() * 1e3);
            }
        }
        say!("{:>2}/{CYCLES}  {} timed writes; {}", cycle + 1, latencies.len(), verdict.progress(cycle));
    }
    say!("\n{}", verdict.table());
    verdict.check().map_err(Exit::Failed)?;
    say!("Memory, disk space, open files, threads and latency have levelled off.");
    Ok(())
}
