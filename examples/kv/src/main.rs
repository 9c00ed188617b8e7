//! `raft-kv`: a durable, replicated key-value server, and tools to run and inspect a cluster of them.
//!
//! * [`options`]: the command line
//! * [`config`]: the configuration file of a server
//! * [`serve`]: one server, assembled from
//!   * [`http`], the clients' API
//!   * [`etcd`], the same data in etcd's protocol
//!   * [`raft_host`], which runs the Raft node
//!   * [`raft_kv::machine`], the data that the nodes agree on
//! * [`cluster`]: several servers on this machine, one process each
//! * [`data`]: commands that read and write data
//! * [`backups`]: commands that save and restore all data
//! * [`recover`]: a new cluster from the survivors of a lost one
//! * [`admin`]: commands for a running cluster
//! * [`certificates`]: certificates for encrypted connections between nodes
//! * [`bench`](mod@bench), [`raft_live`]: measure and test real servers
//! * [`watch`]: the whole cluster as a stream, for pages and tools
//! * [`faults`]: faults that are injected on purpose
//! * [`timeline`]: the events of a cluster as lines
//! * [`page`]: the page that shows a cluster at work
//! * [`live`]: the settings that change while a server runs
//! * [`https`]: encryption of clients' connections
//! * [`raft_kv_client`]: requests to servers, and what all commands share
//! * [`lab`]: a simulated cluster to watch and to break
//! * [`logging`]: the structured log
//! * [`task`]: starts tasks

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

mod admin;
mod backups;
mod bench;
mod certificates;
mod cluster;
mod config;
mod data;
mod etcd;
mod faults;
mod http;
mod https;
mod lab;
mod live;
mod logging;
mod options;
mod page;
mod recover;
mod requests;
mod serve;
mod status;
mod task;
mod timeline;
mod watch;

use std::process::ExitCode;

use options::{Cli, Command};
use raft_kv_client::{Exit, Signals, output, say};

fn main() -> ExitCode {
    // Exits with code 2 and an explanation if the command line is invalid.
    let parsed = config::parse(std::env::args_os().collect());
    let Cli { command, access, json } = parsed.unwrap_or_else(|error| error.exit());
    let exit = match requests::set_access(&access).and_then(|()| run(command)) {
        Ok(()) | Err(Exit::Unread) => return ExitCode::SUCCESS,
        Err(exit) => exit,
    };
    let message = exit.message();
    if json {
        // If standard output is closed, only the exit code is left.
        let _ = output::show(true, &serde_json::json!({ "error": message }), "");
    }
    output::remark(format_args!("raft-kv: {message}"));
    ExitCode::from(exit.code())
}

fn run(command: Command) -> Result<(), Exit> {
    match command {
        Command::Cluster(options) => cluster::run(&options),
        Command::Serve(options) => serve::run(&options),
        Command::Get(options) => data::get(&options),
        Command::Put(options) => data::put(&options),
        Command::Delete(options) => data::delete(&options),
        Command::List(options) => data::list(&options),
        Command::Backup(options) => backups::backup(&options),
        Command::Restore(options) => backups::restore(&options),
        Command::Recover(options) => recover::run(&options),
        Command::Member(command) => admin::member(&command),
        Command::Transfer(options) => admin::transfer(&options),
        Command::Status(options) => status::status(&options),
        Command::Health(options) => admin::health(&options),
        Command::Metrics(options) => admin::metrics(&options),
        Command::Watch(options) => timeline::run(&options),
        Command::Fault(options) => admin::fault(&options),
        Command::LogLevel(options) => admin::log_level(&options),
        Command::Scenario(options) => raft_live::scenario::run(&options),
        Command::Certificates(options) => certificates::run(&options),
        Command::Bench(options) => bench::run(&options),
        Command::Torture(options) => raft_live::torture::run(&options, backups::values),
        Command::Lab(options) => lab::run(&options),
        Command::Completions { shell } => output::print(&completions(shell)),
    }
}

/// Returns a script that completes the commands in this shell.
fn completions(shell: clap_complete::Shell) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut config::command(), "raft-kv", &mut script);
    if shell != clap_complete::Shell::Bash {
        return script;
    }
    // clap_complete 4.6 uses two forms of a program's name if that has a hyphen. The script then completes
    // only the first word.
    String::from_utf8_lossy(&script).replace("raft__subcmd__kv", "raft__kv").into_bytes()
}
