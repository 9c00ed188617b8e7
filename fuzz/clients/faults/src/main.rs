//! Measures what one bad machine costs a cluster of raft-kv, and one of etcd. `README.md` has the method.
//!
//! * [`table`]: the rows and their outcomes, and the limits for raft-kv
//! * [`clients`]: the load
//! * [`cluster`]: the servers, and all that differs between the two systems
//! * [`trial`]: one measurement

mod clients;
mod cluster;
mod table;
mod trial;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

use clap::{Parser, ValueEnum};
use raft_kv_client::{Exit, Signals, say, this_program};
use raft_live::machines;

use cluster::Cluster;
use table::{Case, Fault, Outcome, Role, System};

/// Prints what one bad machine costs raft-kv and etcd. Fails if raft-kv exceeds a limit.
#[derive(Parser)]
struct Options {
    /// Measure only these faults.
    fault: Vec<Fault>,
    /// Break only the node with this role.
    #[arg(long)]
    on: Option<Role>,
    /// Measure only this system.
    #[arg(long)]
    system: Option<System>,
    /// Number of clusters that run at the same time.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// The binary of raft-kv.
    #[arg(long, value_name = "FILE")]
    raft_kv: PathBuf,
    /// The binary of etcd. `etcdctl` must be beside it.
    #[arg(long, value_name = "FILE")]
    etcd: PathBuf,
    /// Measure the case with this number, and print its outcome as JSON.
    #[arg(long, hide = true)]
    case: Option<usize>,
}

fn main() -> ExitCode {
    let options = Options::parse();
    let mut cases = Vec::new();
    for &fault in or_all(&options.fault) {
        for &role in or_all(options.on.as_slice()) {
            cases.extend(or_all(options.system.as_slice()).iter().map(|&system| Case {
                fault,
                role,
                system,
            }));
        }
    }
    cases.retain(Case::is_possible);
    let result = match options.case.and_then(|number| cases.get(number)) {
        Some(case) => measure_one(&options, *case),
        None => measure_all(&cases, options.jobs),
    };
    let Err(exit) = result else { return ExitCode::SUCCESS };
    eprintln!("{}", exit.message());
    exit.code().into()
}

fn or_all<T: ValueEnum>(chosen: &[T]) -> &[T] {
    if chosen.is_empty() { T::value_variants() } else { chosen }
}

fn measure_all(cases: &[Case], jobs: u8) -> Result<(), Exit> {
    let (next, (sender, results)) = (&AtomicUsize::new(0), mpsc::channel());
    let (mut outcomes, mut failures) = (BTreeMap::new(), Vec::new());
    eprintln!("measuring {} clusters, {jobs} at a time", cases.len());
    thread::scope(|scope| {
        for sender in vec![sender; jobs.into()] {
            scope.spawn(move || {
                while let number = next.fetch_add(1, Ordering::Relaxed)
                    && let Some(case) = cases.get(number)
                    && sender.send((*case, measure_in_process(number))).is_ok()
                {}
            });
        }
        for (done, (case, result)) in (1..).zip(results) {
            let text = result.as_ref().map_or_else(Clone::clone, |outcome| outcome.cells().join(" | "));
            eprintln!("{done}/{} {case}: {text}", cases.len());
            match result {
                Ok(outcome) => {
                    let violation = outcome.violation(case);
                    failures.extend(violation.map(|why| format!("{case}: {why}; see {}", outcome.dir)));
                    outcomes.insert(case, outcome);
                }
                Err(why) => failures.push(format!("{case}: {why}")),
            }
        }
    });
    say!("{}", table::render(&outcomes));
    if failures.is_empty() { Ok(()) } else { Err(Exit::Failed(failures.join("\n"))) }
}

/// Measures a case in another process, because each needs its own namespaces.
fn measure_in_process(number: usize) -> Result<Outcome, String> {
    let output = this_program().and_then(|program| {
        Command::new(program).arg(format!("--case={number}")).args(std::env::args_os().skip(1)).output()
    });
    let output = output.map_err(|error| format!("can't start the measurement: {error}"))?;
    serde_json::from_slice(&output.stdout).map_err(|_| String::from_utf8_lossy(&output.stderr).trim().into())
}

/// Prints the outcome of a case. Keeps the servers' data and logs if it fails.
fn measure_one(options: &Options, case: Case) -> Result<(), Exit> {
    machines::enter()?;
    let mut dir = tempfile::Builder::new().prefix("raft-faults-").tempdir().map_err(Exit::failed)?;
    let program = if case.system == System::Etcd { &options.etcd } else { &options.raft_kv };
    // The clients get a thread of their own, because injecting a fault blocks this one.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let result = runtime.map_err(Exit::failed)?.block_on(async {
        let mut signals = Signals::listen()?;
        let mut cluster = Cluster::new(case.system, program, dir.path())?;
        tokio::select! {
            result = trial::run(&mut cluster, case) => Ok(result),
            signal = signals.next() => Err(Exit::failed(signal)),
        }
    })?;
    dir.disable_cleanup(!result.as_ref().is_ok_and(|outcome| outcome.violation(case).is_none()));
    let dir = dir.path().display().to_string();
    let outcome = result.map_err(|why| Exit::failed(format!("{}; see {dir}", why.message())))?;
    say!("{}", serde_json::to_string(&Outcome { dir, ..outcome }).map_err(Exit::failed)?);
    Ok(())
}
