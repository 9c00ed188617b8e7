//! Creates, updates, watches and deletes objects through Kubernetes' API server, while
//! `fuzz/clients/kubernetes/run` breaks the store behind it. Checks that no object is lost, that a watch
//! misses no event, and that no update is applied twice. Prints the number of writes per second, their
//! latency, and the longest pause.

mod api;
mod events;
mod worker;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::Api;
use clap::Parser;
use events::Events;
use tokio::task::JoinSet;
use worker::{Done, UPDATES};

/// The result of everything that can fail.
type Outcome<T = ()> = Result<T, String>;

/// Uses Kubernetes' API server and checks its answers.
#[derive(Debug, Parser)]
struct Options {
    /// The server's URL.
    #[arg(long)]
    url: String,
    /// The certificate of the authority that has signed the server's certificate.
    #[arg(long, value_name = "FILE")]
    ca: PathBuf,
    /// The token to send.
    #[arg(long)]
    token: String,
    /// The number of objects that change at the same time.
    #[arg(long, default_value_t = 16)]
    workers: usize,
    /// The time for which objects change, in seconds.
    #[arg(long = "for", default_value_t = 60, value_name = "SECONDS")]
    seconds: u64,
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(&Options::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("raft-kubernetes: {why}");
            ExitCode::FAILURE
        }
    }
}

async fn run(options: &Options) -> Outcome {
    let api = Arc::new(Api::new(&options.url, &options.ca, &options.token)?);
    let start = api.current().await?;
    let events = tokio::spawn(Events::collect(api.clone(), start));
    let begin = Instant::now();
    let until = begin + Duration::from_secs(options.seconds);
    let mut workers = JoinSet::new();
    for number in 0..options.workers {
        workers.spawn(worker::run(api.clone(), number, until));
    }
    let mut done = Done::default();
    while let Some(worker) = workers.join_next().await {
        done.add(worker.map_err(|error| error.to_string())??);
    }
    let seconds = begin.elapsed().as_secs_f64();
    let left = api.list().await?;
    if left.as_array().is_none_or(|left| !left.is_empty()) {
        return Err(format!("all objects were deleted, but the server still has {left}"));
    }
    // The last event, after which the watch is complete.
    api.mark_end().await?;
    let events = events.await.map_err(|error| error.to_string())??;
    let objects = events.check(UPDATES)?;
    if objects != done.objects {
        return Err(format!("{} objects were created, but the watch saw {objects}", done.objects));
    }
    println!(
        "{:.0} writes/s, p99 {:.0} ms, longest write {:.2} s, longest pause {:.2} s, {} errors, {objects} objects, {} events",
        done.writes() as f64 / seconds,
        done.p99().as_secs_f64() * 1_000.0,
        done.longest.as_secs_f64(),
        done.pause(begin).as_secs_f64(),
        done.errors,
        events.count(),
    );
    Ok(())
}
