//! A replicated SQLite database that takes statements and queries on any node. `README.md` shows how to start
//! a cluster.

#[cfg(not(unix))]
compile_error!("This program needs Linux or macOS: on Windows, run `wsl --install` and build it inside WSL.");

mod console;
mod database;
mod digest;
mod foreign_keys;
mod functions;
mod offline;
mod sandbox;
mod sql;
mod tokens;
mod trial;
mod work;

use std::error::Error;
use std::io::{BufRead, ErrorKind, stdin};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_host::admin::Request;
use raft_host::logging::{self, Level};
use raft_host::{
    Consistency, DurableMachine, Host, Index, Member, OnDisk, RequestId, Settings, TlsFiles, WriteError,
    on_disk,
};
use tokio::runtime::Runtime;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use console::complete;
use database::{Database, Location};
use offline::node_id;
use sql::Outcome;
use trial::Trials;

type Node = Host<OnDisk<Database>>;

/// The longest time to wait for the version of commands, once there is a leader.
const VERSION_TIMEOUT: Duration = Duration::from_secs(2);

const ONCE: &str =
    "type once CLIENT SERIAL INDEX SQL, with what `index` has printed before the first attempt";

/// The version of commands of the oldest release that can be a member.
const OLDEST_VERSION: u32 = 2;

/// Waits until all members know commands that this program writes. A new cluster agrees on that just after
/// its first election.
async fn await_version(node: &Node) -> Result<(), Box<dyn Error>> {
    let deadline = Instant::now() + VERSION_TIMEOUT;
    while node.command_version() < OLDEST_VERSION {
        if Instant::now() >= deadline {
            return Err("not all members know this command yet: start and upgrade all of them".into());
        }
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

fn encode(sql: &str, version: u32) -> String {
    [if version > OLDEST_VERSION { sql::VERSION_3 } else { sql::VERSION_2 }, sql].concat()
}

/// Writes SQL at most once, even if the cluster was upgraded since the first attempt.
async fn write_once(node: &Node, id: RequestId, sql: &str) -> Result<Outcome, WriteError> {
    match node.write_once(id, encode(sql, node.command_version())).await {
        Err(WriteError::IdReused) => node.write_once(id, encode(sql, OLDEST_VERSION)).await,
        result => result,
    }
}

/// Tries SQL on the latest state, and writes it if it passes.
async fn write(
    node: &Node,
    trials: &Arc<Trials>,
    id: Option<RequestId>,
    sql: &str,
) -> Result<Outcome, Box<dyn Error>> {
    if sql.contains('\0') {
        return Err("SQL must be UTF-8 without NUL".into());
    }
    node.confirm(Consistency::Linearizable).await?;
    await_version(node).await?;
    let command = encode(sql, node.command_version());
    match (trials.run(command.clone()).await, id) {
        (Ok(()), None) => Ok(node.write(command).await?),
        (Ok(()), Some(id)) => Ok(write_once(node, id, sql).await?),
        (Err(error), _) if error.kind() == ErrorKind::InvalidData => {
            node.report_damage(&error.to_string()).await;
            Err(format!("this node needs a repair ({error}): retry on another one").into())
        }
        // An earlier attempt may have passed. Using up the id either reveals it, or keeps it from applying.
        (Err(error), Some(id)) if error.kind() == ErrorKind::QuotaExceeded => {
            match write_once(node, id, "-- refused").await {
                Err(WriteError::IdReused) => Ok(write_once(node, id, sql).await?),
                result => Ok(result?.and(Err(error.to_string()))),
            }
        }
        (Err(error), _) => Err(error.into()),
    }
}

async fn respond(
    node: &Node,
    location: Location,
    trials: &Arc<Trials>,
    line: &[u8],
) -> Result<String, Box<dyn Error>> {
    let line = console::trim(std::str::from_utf8(line)?);
    let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
    match (verb, &rest.splitn(4, ' ').collect::<Vec<_>>()[..]) {
        ("execute", _) => Ok(write(node, trials, None, complete(rest)?).await??),
        ("index", _) => Ok(node.request_id(0, 0).await?.since.to_string()),
        ("once", [client, serial, since, sql]) => {
            let since = since.parse().map(Index::new).map_err(|_| ONCE)?;
            let id = RequestId { client: client.parse()?, serial: serial.parse()?, since };
            Ok(write(node, trials, Some(id), complete(sql)?).await??)
        }
        ("once", _) => Err(ONCE.into()),
        ("query", _) => {
            let sql = complete(rest)?.to_owned();
            node.confirm(Consistency::Linearizable).await?;
            let rows = spawn_blocking(move || database::query(&location, &sql)).await?;
            if let Some(error) = rows.as_ref().err().filter(|error| Database::is_damage(error)) {
                node.report_damage(&error.to_string()).await;
            }
            Ok(rows??)
        }
        // Scripts rely on the responses to these two, which are shorter than those of `administer`.
        ("add", [id, addr]) => {
            let mut voter = Member::new(id.parse()?, true);
            voter.addr = Some((*addr).to_owned());
            let changed = node.set_member_with(voter, |progress| eprintln!("{progress}")).await?;
            Ok(format!("voters: {:?}", changed.now.voters))
        }
        ("remove", [id]) => Ok(format!("voters: {:?}", node.remove(id.parse()?).await?.now.voters)),
        ("help" | "", _) => Ok(format!(
            "type execute SQL, index, once CLIENT SERIAL INDEX SQL, query SQL, {}",
            Request::USAGE
        )),
        _ => {
            let request =
                line.parse().map_err(|error| format!("{error}; `help` also lists the forms for SQL"))?;
            Ok(node.administer(request).on_progress(|progress| eprintln!("{progress}")).await?.to_string())
        }
    }
}

/// Prints problems, and the progress of the first start after an import, a restore or a recovery.
fn show(level: Level, line: &str) {
    if level != Level::Info || line.starts_with("installing the initial state") {
        eprintln!("{} {line}", level.as_str());
    }
}

fn main() -> ExitCode {
    // SQLite creates its files readable by all users.
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let result = if let [first, directory] = &arguments[..]
        && first == trial::ARGUMENT
    {
        sandbox::serve(directory.as_ref()).map_err(Into::into)
    } else {
        run(&Vec::from_iter(arguments.iter().map(String::as_str)))
    };
    result.inspect_err(|error| eprintln!("error: {error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn run(arguments: &[&str]) -> Result<(), Box<dyn Error>> {
    match arguments {
        ["start", rest @ ..] => serve(rest),
        ["bootstrap", rest @ ..] => Ok(Runtime::new()?.block_on(settings(rest)?.0.bootstrap())?),
        _ => offline::run(arguments).map(|result| println!("{result}")),
    }
}

/// Returns the node's settings, and the directory of its database.
fn settings<'a>(arguments: &[&'a str]) -> Result<(Settings, &'a Path), Box<dyn Error>> {
    let &[id, directory, ref members @ ..] = arguments else {
        return Err(offline::USAGE.into());
    };
    let (id, directory, mut nodes) = (node_id(id)?.get(), Path::new(directory), Vec::new());
    for member in members {
        let (id, addr) = member.split_once('=').ok_or("a member is ID=ADDRESS")?;
        nodes.push((node_id(id)?.get(), addr));
    }
    nodes.iter().find(|node| node.0 == id).ok_or("the members lack this node")?;
    sandbox::timeout()?;
    if !directory.join("raft").exists() && directory.join(offline::IMPORTING).exists() {
        return Err(format!("an import into {} is unfinished: run it again", directory.display()).into());
    }
    let mut settings = Settings::new(id, directory.join("raft"), nodes);
    settings.tls = std::env::var_os("RAFT_CERTIFICATES").map(|dir| TlsFiles::of_node(dir.as_ref(), id));
    // Otherwise a member that has never connected would delay all writes.
    settings.assumed_command_version = OLDEST_VERSION;
    (settings.snapshot_every, settings.log) = (2_000, logging::with(Level::Info, show));
    Ok((settings, directory))
}

fn serve(arguments: &[&str]) -> Result<(), Box<dyn Error>> {
    let (settings, directory) = settings(arguments)?;
    let (id, is_empty) = (settings.id, !settings.data_dir.exists());
    let (runtime, files) = (Runtime::new()?, database::FILES.map(|name| directory.join(name)));
    let node = runtime.block_on(settings.start(on_disk(files, || Database::open(directory))))?;
    let (location, trials) = node.read_stale(|database| (database.location.clone(), database.trials.clone()));
    runtime.spawn(node.clone().supervise());
    if is_empty {
        eprintln!("{} has no data, so this node waits for a cluster to add it", directory.display());
    }
    println!("node {id} is running");
    for line in stdin().lock().split(b'\n') {
        let (node, location, trials, line) = (node.clone(), location.clone(), trials.clone(), line?);
        // Lines that start with `once` run concurrently, so their responses name the client.
        let text = String::from_utf8_lossy(&line);
        let client = console::trim(&text).strip_prefix("once ").and_then(|rest| rest.split(' ').next());
        let label = client.map(|client| format!("client {client}: "));
        let is_concurrent = label.is_some();
        let task = runtime.spawn(async move {
            let response = respond(&node, location, &trials, &line)
                .await
                .unwrap_or_else(|error| format!("error: {error}"));
            println!("{}{response}", label.unwrap_or_default());
        });
        if !is_concurrent {
            runtime.block_on(task)?;
        }
    }
    // A node without a successor stops all the same.
    let _ = runtime.block_on(node.step_down(tokio::time::Instant::now() + Duration::from_secs(2)));
    Ok(runtime.block_on(node.stop())?)
}
