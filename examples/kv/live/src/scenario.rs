//! `raft-kv scenario`: explains Raft with real servers, and checks every claim.
//!
//! Each scenario starts its own servers, stops some of them or sends requests, and reports what happens.
//! Every line about a node comes from its structured log or from a response. The claims are checked against
//! the same logs. If one doesn't hold, the scenario prints what was expected and seen, and the program exits
//! with code 1.
//!
//! * `stage`: the server processes, and waiting for events
//! * `logs`: the nodes' logs, read as they grow
//! * `report`: the output, with a description of each event
//! * `checks`, `path`: the claims, checked against the logs alone
//! * `election`, `replication`, `unknown`: the scenarios

mod checks;
mod election;
mod logs;
mod path;
mod replication;
mod report;
mod stage;
#[cfg(test)]
mod tests;
mod unknown;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::{Args, ValueEnum};
use raft_kv_client::time::millis;
use raft_kv_client::{Exit, Signals, say};
use tempfile::TempDir;

use report::{Failure, Report};
use stage::{Setup, Stage};

/// Options of `raft-kv scenario`.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Scenario to run.
    #[arg(value_name = "NAME")]
    pub name: Name,
    /// Keep the servers' data in a new subdirectory of this directory. Without it, the data is temporary.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Tick length. Overrides the scenario's own.
    #[arg(long, value_name = "MS", value_parser = millis(5..=1_000))]
    pub tick_ms: Option<u64>,
}

/// The scenarios.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Name {
    /// One node of three can't win an election.
    #[value(name = "election-1")]
    Election1,
    /// Two nodes of three elect a leader.
    #[value(name = "election-2")]
    Election2,
    /// Heartbeats keep followers from campaigning.
    #[value(name = "election-3")]
    Election3,
    /// A leader that loses its followers steps down.
    #[value(name = "election-4")]
    Election4,
    /// How a write travels through the cluster.
    #[value(name = "replicate-log-1")]
    ReplicateLog1,
    /// A write while a follower is down, and how that follower catches up.
    #[value(name = "replicate-log-2")]
    ReplicateLog2,
    /// A write while both followers are down, with an unknown outcome.
    #[value(name = "replicate-log-3")]
    ReplicateLog3,
    /// All scenarios, one after the other.
    #[value(name = "all")]
    All,
}

/// Plays scenarios.
///
/// # Errors
/// Returns an error if a claim doesn't hold or a scenario can't be played.
pub fn run(options: &Options) -> Result<(), Exit> {
    raft_kv_client::run(async {
        let mut signals = Signals::listen()?;
        // Dropping the future stops the servers and removes the temporary directory.
        tokio::select! {
            result = play(options) => result,
            signal = signals.next() => Err(Exit::failed(format!("{signal}; the servers are stopped"))),
        }
    })
}

async fn play(options: &Options) -> Result<(), Exit> {
    let names: Vec<Name> = match options.name {
        Name::All => Name::value_variants().iter().copied().filter(|name| *name != Name::All).collect(),
        one => vec![one],
    };
    let data_dir = DataDir::of(options, &names)?;
    let mut results = Vec::new();
    for name in &names {
        let play =
            Play { name: shown(*name), dir: data_dir.path.join(shown(*name)), tick_ms: options.tick_ms };
        let began = Instant::now();
        let result = play_one(*name, &play).await;
        if let Err(failure) = &result {
            say!("   FAILED: {failure}");
        }
        results.push((play.name, result.is_ok(), began.elapsed()));
    }
    say!("");
    for (name, ok, took) in &results {
        say!("{name:<16} {:<6} {:.1} s", if *ok { "OK" } else { "FAILED" }, took.as_secs_f64());
    }
    let failed: Vec<&str> = results.iter().filter(|(_, ok, _)| !ok).map(|(name, ..)| name.as_str()).collect();
    if failed.is_empty() {
        return Ok(());
    }
    let advice = if options.data_dir.is_some() { "" } else { "; use --data-dir to keep the servers' logs" };
    Err(Exit::failed(format!("these scenarios failed: {}{advice}", failed.join(", "))))
}

async fn play_one(name: Name, play: &Play) -> Result<(), Failure> {
    match name {
        Name::Election1 => election::one_alone(play).await,
        Name::Election2 => election::two_of_three(play).await,
        Name::Election3 => election::heartbeats(play).await,
        Name::Election4 => election::quorum_lost(play).await,
        Name::ReplicateLog1 => replication::path_of_a_write(play).await,
        Name::ReplicateLog2 => replication::one_down(play).await,
        Name::ReplicateLog3 => unknown::both_down(play).await,
        // `play` has already expanded this to the individual scenarios.
        Name::All => Ok(()),
    }
}

fn shown(name: Name) -> String {
    name.to_possible_value().map(|value| value.get_name().to_string()).unwrap_or_default()
}

/// The settings for playing a scenario.
struct Play {
    name: String,
    dir: PathBuf,
    tick_ms: Option<u64>,
}

impl Play {
    /// Bootstraps the servers and prints the title. The servers aren't started yet.
    fn stage(&self, title: &str, mut setup: Setup) -> Result<Stage, Failure> {
        setup.tick_ms = self.tick_ms.unwrap_or(setup.tick_ms);
        let report = Report::begin(&self.name, title);
        let Setup { tick_ms, election_ticks, pre_vote } = setup;
        let pre_vote = if pre_vote { "with PreVote" } else { "without PreVote" };
        say!(
            "    three nodes, ticks of {tick_ms} ms, election timeouts of {election_ticks} to {} ticks, {pre_vote}",
            2 * election_ticks - 1
        );
        Stage::new(&self.dir, setup, report)
    }
}

/// The directory for the servers' data.
struct DataDir {
    path: PathBuf,
    /// Deletes the directory when dropped, if it is temporary.
    _temporary: Option<TempDir>,
}

impl DataDir {
    fn of(options: &Options, names: &[Name]) -> Result<DataDir, Exit> {
        let Some(path) = options.data_dir.clone() else {
            let dir = tempfile::Builder::new().prefix("raft-kv-scenario-").tempdir();
            let dir =
                dir.map_err(|error| Exit::failed(format!("can't create a temporary directory: {error}")))?;
            return Ok(DataDir { path: dir.path().to_path_buf(), _temporary: Some(dir) });
        };
        if let Some(used) = names.iter().map(|name| path.join(shown(*name))).find(|dir| !is_unused(dir)) {
            let used = used.display();
            return Err(Exit::usage(format!(
                "{used} already exists; choose a --data-dir without it, because scenarios need empty nodes"
            )));
        }
        Ok(DataDir { path, _temporary: None })
    }
}

fn is_unused(dir: &Path) -> bool {
    matches!(fs::symlink_metadata(dir), Err(error) if error.kind() == std::io::ErrorKind::NotFound)
}
