//! `raft-kv torture`: breaks real servers and their network, and checks every answer that clients get.
//!
//! Each round starts clients, injects a fault, waits until the cluster works again, and then checks that the
//! history of every key is linearizable: a single map could have given the same answers. Lists and
//! backups count as reads of all keys. The servers encrypt all connections, and clients need a token.
//!
//! * `servers`: the processes and the faults
//! * `load`: the clients of the HTTP API
//! * `history`: the check of their answers
//! * `save`: the same answers for other checkers
//! * `etcd`: the clients of etcd's protocol, and their checks
//! * `report`: the servers after a failure

mod etcd;
mod history;
mod load;
mod report;
mod save;
mod servers;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use fastrand::Rng;
use raft_kv_client::client::Ask;
use raft_kv_client::time::seconds;
use raft_kv_client::{Exit, Signals, say};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::machines;
use etcd::Clients;
use history::{Call, Operation, Outcome, contradiction};
use load::{Histories, Load};
use servers::Servers;

/// The number of answers to wait for before and after each fault, so that there is something to lose.
const ANSWERS: u64 = 100;
/// The longest time to wait for anything. It is generous, because the machine may be busy.
const PATIENCE: Duration = Duration::from_secs(120);
/// The number of calls to print that lead to a contradiction.
const CALLS: usize = 10;

/// Options of `raft-kv torture`.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Duration, such as `30s`, `5m` or `1h`. The last round runs to completion.
    #[arg(long = "for", default_value = "1m", value_name = "TIME", value_parser = seconds)]
    pub time: Duration,
    /// Choose the same faults as an earlier run [default: random].
    #[arg(long)]
    pub seed: Option<u64>,
    /// Number of nodes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=9))]
    pub nodes: u64,
    /// Inject only this fault. Repeat the option to allow several.
    #[arg(long, value_name = "FAULT")]
    pub fault: Vec<Fault>,
    /// Save all HTTP requests for keys as JSON lines, with their outcomes and times in microseconds, for an
    /// external linearizability checker.
    #[arg(long, value_name = "FILE")]
    pub histories: Option<PathBuf>,
}

/// The faults that can be injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    /// Kill a node and start it again.
    Kill,
    /// Kill all nodes at once and start them again.
    KillAll,
    /// Suspend a node for a moment.
    Pause,
    /// Partition a node from the others.
    CutOff,
    /// Drop the traffic from one node to another, in one direction only.
    OneWay,
    /// Partition all nodes from each other for half a minute.
    Apart,
    /// Transfer leadership.
    Transfer,
    /// Delete a node's data and start it again.
    LoseDisk,
    /// Remove a node, delete its data, and add it again under its id.
    Replace,
    /// Flip a bit in the log of a running node, and restart the node later.
    FlipBit,
    /// Kill a node, damage, truncate or delete a log file, and start it again.
    DamageFile,
    /// Delay each sync of a node by 300 ms. Needs `strace`.
    SlowDisk,
    /// Fill a node's disk.
    FullDisk,
    /// Block a node's state machine.
    Hang,
    /// Drop a node's packets of more than 1,400 bytes. Needs `nft`.
    LargePackets,
    /// Restore a node's data from an older copy, and start it with --restored-copy.
    DeclaredCopy,
    /// Restore a node's data from an older copy, once a majority has all writes without it.
    UndeclaredCopy,
}

impl Fault {
    /// Returns the name on the command line.
    fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}

/// Returns the chosen faults, or by default all whose tools work here.
fn possible(chosen: &[Fault]) -> Result<Vec<Fault>, Exit> {
    let mut faults = if chosen.is_empty() { Fault::value_variants() } else { chosen }.to_vec();
    let tools = [(Fault::SlowDisk, "strace", "true"), (Fault::LargePackets, "nft", "list tables")];
    for (fault, tool, argument) in tools {
        if faults.contains(&fault)
            && let Err(error) = crate::launcher::run(Command::new(tool).arg(argument))
        {
            let why = format!("the fault {} needs `{tool}`: {}", fault.name(), error.message());
            if !chosen.is_empty() {
                return Err(Exit::Failed(why));
            }
            say!("left out: {why}");
            faults.retain(|other| *other != fault);
        }
    }
    Ok(faults)
}

/// Returns the values of these keys in a backup, or the reason why it can't be read.
pub type ReadBackup = fn(backup: Bytes, keys: &[String]) -> Result<Vec<Option<String>>, String>;

/// Runs rounds for the given time.
///
/// # Errors
/// Returns an error if an answer was wrong or the cluster didn't recover. Keeps the servers' data then.
pub fn run(options: &Options, read_backup: ReadBackup) -> Result<(), Exit> {
    run_with(options, false, read_backup)
}

/// Like [`run`], with or without the servers' setting `--commit-on-followers`.
///
/// # Errors
/// Returns the errors of `run`.
pub fn run_with(options: &Options, commit_on_followers: bool, read_backup: ReadBackup) -> Result<(), Exit> {
    machines::enter()?;
    let options = &Options { fault: possible(&options.fault)?, ..options.clone() };
    let seed = options.seed.unwrap_or_else(|| fastrand::u64(1..1_000_000));
    let dir = tempfile::Builder::new().prefix("raft-kv-torture-").tempdir();
    let dir = dir.map_err(|error| Exit::failed(format!("can't create a temporary directory: {error}")))?;
    say!("torturing {} nodes for {} s, seed {seed}", options.nodes, options.time.as_secs());
    let mut found = false;
    let result = raft_kv_client::run(async {
        let mut signals = Signals::listen()?;
        let rounds = play(options, commit_on_followers, seed, dir.path(), read_backup);
        tokio::select! {
            result = rounds => result.inspect_err(|_| found = true),
            signal = signals.next() => Err(Exit::failed(format!("{signal}; the nodes are stopped"))),
        }
    });
    if found {
        say!(
            "the nodes' data and logs are in {}; repeat the faults with --seed {seed}",
            dir.keep().display()
        );
    }
    result
}

/// Counts over all rounds.
#[derive(Default)]
struct Totals {
    faults: BTreeMap<String, u64>,
    calls: usize,
    answered: usize,
    etcd: etcd::Record,
    slowest: Duration,
}

async fn play(
    options: &Options,
    commit_on_followers: bool,
    seed: u64,
    dir: &Path,
    read_backup: ReadBackup,
) -> Result<(), Exit> {
    let mut servers = Servers::new(options.nodes, commit_on_followers, dir)?;
    let mut load = Load::new(servers.addrs(), servers.client(), servers.starts(), read_backup);
    load.pauses_lease_reads = commit_on_followers;
    let load = Arc::new(load);
    let (mut totals, mut stage) = (Totals::default(), "at the start".to_owned());
    let rounds = rounds(options, seed, dir, &mut servers, &load, &mut totals, &mut stage);
    if let Err(why) = rounds.await {
        report::print(&servers).await;
        return Err(Exit::failed(format!("{stage}: {}", why.message())));
    }
    say!("\nNo acknowledged write was lost, and no read was stale.\n");
    say!("  requests        {}, of which {} had a known outcome", totals.calls, totals.answered);
    say!("  backups         {}", load.backups());
    say!("  transactions    {}", totals.etcd.transactions);
    say!("  watched events  {}", totals.etcd.events);
    say!("  leases          {}", totals.etcd.leases);
    say!("  own writes      {}", totals.etcd.own_writes);
    say!("  gRPC calls      {}", load.grpc_calls.load(Ordering::Relaxed));
    say!("  slowest return  {:.1} s until writes worked again", totals.slowest.as_secs_f64());
    for (name, count) in &totals.faults {
        say!("  {name:<15} {count}");
    }
    Ok(())
}

/// Runs all rounds. Keeps a description of the present one in `stage`.
async fn rounds(
    options: &Options,
    seed: u64,
    dir: &Path,
    servers: &mut Servers,
    load: &Arc<Load>,
    totals: &mut Totals,
    stage: &mut String,
) -> Result<(), Exit> {
    let failed = |path: &Path, error| Exit::failed(format!("{}: {error}", path.display()));
    let saved = options.histories.as_deref().map(|path| {
        let file = File::create(path).map_err(|error| failed(path, error))?;
        Ok::<_, Exit>((path, file))
    });
    let saved = saved.transpose()?;
    servers.start().await?;
    let (mut random, start) = (Rng::with_seed(seed), Instant::now());
    for round in 1_u64.. {
        if start.elapsed() >= options.time && round > 1 {
            break;
        }
        let Some(fault) = random.choice(&options.fault) else { break };
        *stage = format!("round {round} (with the fault {})", fault.name());
        let prefix = format!("{round}-");
        // The other clients don't influence the choice of faults.
        let mut for_etcd = random.clone();
        load.expect_full_disk(*fault == Fault::FullDisk);
        let mut clients = load.start(&prefix, &mut random);
        let of_etcd = Clients::start(load, &prefix, &mut for_etcd).await.map_err(wrong)?;
        wait_for_answers(load, &mut clients).await?;
        let happened = servers.inject(*fault, &mut random).await?;
        *stage = format!("round {round} ({happened})");
        of_etcd.end_leases();
        let recovery = servers.recovered().await?;
        wait_for_answers(load, &mut clients).await?;
        let mut histories = load.finish(clients).await.map_err(wrong)?;
        read_all(load, &mut histories).await?;
        of_etcd.finish(&mut totals.etcd).await.map_err(wrong)?;

        let calls = histories.values().flatten();
        let answered = calls.clone().filter(|call| call.outcome != Outcome::Unknown).count();
        totals.calls += calls.count();
        totals.answered += answered;
        totals.slowest = totals.slowest.max(recovery);
        *totals.faults.entry(fault.name()).or_default() += 1;
        say!(
            "{:>5} s  round {round}: {happened}; writes worked after {:.1} s; {answered} answers",
            start.elapsed().as_secs(),
            recovery.as_secs_f64()
        );
        if let Some((path, file)) = &saved {
            save::append(&histories, file).map_err(|error| failed(path, error))?;
        }
        check(&histories, dir)?;
    }
    Ok(())
}

fn wrong(answer: String) -> Exit {
    Exit::failed(format!("a wrong answer: {answer}"))
}

/// Waits for more answers. Fails at once if a client has ended because of a wrong one.
async fn wait_for_answers(load: &Load, clients: &mut JoinSet<Result<Histories, String>>) -> Result<(), Exit> {
    let (before, start) = (load.answered(), Instant::now());
    while load.answered() < before + ANSWERS {
        if let Some(ended) = clients.try_join_next() {
            ended.map_err(Exit::failed)?.map_err(wrong)?;
            return Err(Exit::failed("a client has ended before its round"));
        }
        if start.elapsed() > PATIENCE {
            let got = load.answered() - before;
            return Err(Exit::failed(format!(
                "only {got} requests were answered in {} s",
                PATIENCE.as_secs()
            )));
        }
        sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}

/// Adds the final value of each key to its history.
async fn read_all(load: &Load, histories: &mut Histories) -> Result<(), Exit> {
    for (key, calls) in histories {
        let (ask, start) = (Ask::get(format!("/kv/{key}")).within(1_000), Instant::now());
        for server in load.servers.iter().cycle() {
            let from = load.now();
            if let Ok(answer) = load.http.send(*server, &ask).await
                && let Some(outcome @ Outcome::Value(_)) = load::outcome(Operation::Get, &answer)
            {
                calls.push(Call { operation: Operation::Get, outcome, from, to: load.now() });
                break;
            }
            if start.elapsed() > PATIENCE {
                return Err(Exit::failed(format!("key {key} can't be read")));
            }
        }
    }
    Ok(())
}

/// Checks that each history is linearizable. Otherwise saves all of them in `dir`.
fn check(histories: &Histories, dir: &Path) -> Result<(), Exit> {
    for (key, calls) in histories {
        if let Some(calls) = contradiction(calls) {
            calls.iter().skip(calls.len().saturating_sub(CALLS)).for_each(|call| say!("{call:?}"));
            let path = dir.join("histories.jsonl");
            match File::create(&path).and_then(|file| save::append(histories, &file)) {
                Ok(()) => say!("all calls of this round are in {}", path.display()),
                Err(error) => say!("can't save the calls of this round in {}: {error}", path.display()),
            }
            return Err(Exit::failed(format!(
                "the last answer above about key {key} contradicts earlier ones"
            )));
        }
    }
    Ok(())
}
