//! A replicated SQLite database that takes statements and queries on any node. Start each node in a terminal
//! of its own, and type `execute SQL` or `query SQL`:
//!
//! ```text
//! cargo run -p raft-example-sqlite -- 1 sqlite-data/1 1=127.0.0.1:7501 2=127.0.0.1:7502 3=127.0.0.1:7503
//! cargo run -p raft-example-sqlite -- 2 sqlite-data/2 1=127.0.0.1:7501 2=127.0.0.1:7502 3=127.0.0.1:7503
//! cargo run -p raft-example-sqlite -- 3 sqlite-data/3 1=127.0.0.1:7501 2=127.0.0.1:7502 3=127.0.0.1:7503
//! ```
//!
//! **Add `--join` after the id at every later start.** Without it, an empty directory bootstraps a cluster,
//! which a node that has lost its disk must never do.

mod database;
mod digest;
mod functions;
mod offline;
mod sandbox;
mod sql;
mod trial;
mod work;

use std::error::Error;
use std::io::{ErrorKind, stdin};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_host::admin::Request;
use raft_host::logging::{self, Level};
use raft_host::{
    Consistency, DurableMachine, Host, Index, LeaderPolicy, OnDisk, Options, RequestId, TlsFiles, WriteError,
    WriteOptions,
};
use tokio::runtime::Runtime;
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use database::{Database, Location};
use offline::node_id;
use sql::Outcome;
use trial::Trials;

type Node = Host<OnDisk<Database>>;

/// Encodes SQL in the latest version that all members know.
async fn command(node: &Node, sql: &str) -> Result<String, Box<dyn Error>> {
    // A new cluster agrees on its version just after its first election, so the first command waits for that.
    static DEADLINE: OnceCell<Instant> = OnceCell::const_new();
    let elected = async || {
        node.confirm(Consistency::Linearizable).await.map(|_| Instant::now() + Duration::from_secs(2))
    };
    while node.command_version() < 2 {
        if *DEADLINE.get_or_try_init(elected).await? < Instant::now() {
            return Ok(sql.to_owned());
        }
        sleep(Duration::from_millis(10)).await;
    }
    Ok([sql::VERSION_2, sql].concat())
}

/// Returns the output of a write that was applied already, whichever version its SQL was encoded in.
async fn stored_output(node: &Node, id: RequestId, command: &str) -> Result<Outcome, WriteError> {
    let sql = command.strip_prefix(sql::VERSION_2).unwrap_or(command);
    // If the client has been forgotten in the meantime, the write expires.
    let fetch = |command: String| node.write_with(command, WriteOptions::new().id(id).since(Index::ZERO));
    match fetch(sql.to_owned()).await {
        Err(WriteError::IdReused) if node.command_version() >= 2 => {
            fetch([sql::VERSION_2, sql].concat()).await
        }
        result => result,
    }
    .map(|written| written.output)
}

/// Writes a command once, even if an earlier attempt has encoded its SQL in the other version.
async fn write_once(node: &Node, id: RequestId, command: String) -> Result<Outcome, WriteError> {
    match node.write_once(id, command.clone()).await {
        Err(WriteError::IdReused) => stored_output(node, id, &command).await,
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
    let command = command(node, sql).await?;
    node.confirm(Consistency::Linearizable).await?;
    match (trials.run(command.clone()).await, id) {
        (Ok(()), None) => Ok(node.write(command).await?),
        (Ok(()), Some(id)) => Ok(write_once(node, id, command).await?),
        (Err(error), _) if error.kind() == ErrorKind::InvalidData => {
            node.report_damage(&error.to_string()).await;
            Err(format!("this node needs a repair ({error}): retry on another one").into())
        }
        // An earlier attempt may have passed. Using up the id either reveals it, or keeps it from applying.
        (Err(error), Some(id)) if error.kind() == ErrorKind::QuotaExceeded => {
            match node.write_once(id, "-- refused").await {
                Err(WriteError::IdReused) => Ok(stored_output(node, id, &command).await?),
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
    line: &str,
) -> Result<String, Box<dyn Error>> {
    let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
    match (verb, &rest.splitn(3, ' ').collect::<Vec<_>>()[..]) {
        ("execute", _) => Ok(write(node, trials, None, rest).await??),
        ("once", [client, serial, sql]) => {
            let id = RequestId { client: client.parse()?, serial: serial.parse()? };
            Ok(write(node, trials, Some(id), sql).await??)
        }
        ("query", _) => {
            node.confirm(Consistency::Linearizable).await?;
            let sql = rest.to_owned();
            let rows = spawn_blocking(move || database::query(&location, &sql)).await?;
            if let Some(error) = rows.as_ref().err().filter(|error| Database::is_damage(error)) {
                node.report_damage(&error.to_string()).await;
            }
            Ok(rows??)
        }
        // Scripts rely on the responses to these two, which are shorter than those of `administer`.
        ("add", [id, addr]) => {
            let changed = node.add_voter_with(id.parse()?, *addr, |progress| eprintln!("{progress}")).await?;
            Ok(format!("voters: {:?}", changed.now.voters))
        }
        ("remove", [id]) => Ok(format!("voters: {:?}", node.remove(id.parse()?).await?.now.voters)),
        ("help" | "", _) => {
            Ok(format!("type execute SQL, once CLIENT SERIAL SQL, query SQL, {}", Request::USAGE))
        }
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
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let result = if let [first, directory] = &arguments[..]
        && first == trial::ARGUMENT
    {
        sandbox::serve(directory.as_ref()).map_err(Into::into)
    } else if arguments.first().is_some_and(|first| first.starts_with(char::is_alphabetic)) {
        offline::run(&Vec::from_iter(arguments.iter().map(String::as_str))).map(|result| println!("{result}"))
    } else {
        serve(arguments)
    };
    result.inspect_err(|error| eprintln!("error: {error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn serve(mut arguments: Vec<String>) -> Result<(), Box<dyn Error>> {
    let joins = arguments.iter().position(|argument| argument == "--join").map(|at| arguments.remove(at));
    let [id, directory, members @ ..] = arguments.as_slice() else {
        return Err(offline::USAGE.into());
    };
    let (id, directory, mut nodes) = (node_id(id)?.get(), Path::new(directory), Vec::new());
    for member in members {
        let (id, addr) = member.split_once('=').ok_or("a member is ID=ADDRESS")?;
        nodes.push((node_id(id)?.get(), addr));
    }
    let own = nodes.iter().find(|node| node.0 == id).ok_or("the members lack this node")?;
    sandbox::timeout()?;
    let is_empty = !directory.join("raft").exists();
    if is_empty && directory.join(offline::IMPORTING).exists() {
        return Err(format!("an import into {} is unfinished: run it again", directory.display()).into());
    }
    let options = Options { snapshot_every: 1_000, ..Options::new(id, directory.join("raft")).listen(own.1) };
    let options = if joins.is_some() { options.join(nodes) } else { options.new_cluster(nodes) };
    let tls = std::env::var_os("RAFT_CERTIFICATES").map(|dir| TlsFiles::of_node(dir.as_ref(), id));
    let options = Options { tls, ..options };

    let builder = Host::builder(options).forwarding(true).leader_policy(LeaderPolicy::new());
    let builder = builder.detect_divergence(true).self_repair(true).on_repair_wait(|why| eprintln!("{why}"));
    let builder = builder.replace_lost_leaders(true).log(logging::with(Level::Info, show));
    let (runtime, files) = (Runtime::new()?, database::FILES.map(|name| directory.join(name)));
    let node = runtime.block_on(builder.start_on_disk(files, || Database::open(directory)))?;
    let (location, trials) = node.read_stale(|database| (database.location.clone(), database.trials.clone()));
    let watched = node.clone();
    runtime.spawn(async move {
        if let Err(error) = watched.ended().await {
            eprintln!("the node failed: {error}");
            if watched.needs_repair() {
                eprintln!("can't restart for a repair: {}", raft_host::restart_process());
            }
            std::process::exit(1);
        }
    });
    if is_empty && joins.is_some() {
        eprintln!("{} has no data, so this node waits for a cluster to add it", directory.display());
    }
    println!("node {id} is running");
    for line in stdin().lines() {
        let (node, location, trials, line) = (node.clone(), location.clone(), trials.clone(), line?);
        // Lines that start with `once` run concurrently, so their responses name the client.
        let client = line.strip_prefix("once ").and_then(|rest| rest.split(' ').next());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_recognised_in_the_other_version() {
        let directory = tempfile::tempdir().unwrap();
        let options = Options::new(1, directory.path().join("raft")).listen("127.0.0.1:0");
        let options =
            Options { timeout: Duration::from_secs(60), ..options.new_cluster([(1, "127.0.0.1:0")]) };
        Runtime::new().unwrap().block_on(async {
            let machine = OnDisk::new(Database::open(directory.path()).unwrap());
            let node = Host::builder(options).forwarding(true).start(machine).await.unwrap();
            while node.command_version() < 2 {
                sleep(Duration::from_millis(10)).await;
            }
            node.write("CREATE TABLE t(a)").await.unwrap().unwrap();
            for (client, versions) in [(1, ["", sql::VERSION_2]), (2, [sql::VERSION_2, ""])] {
                let write = |command| write_once(&node, RequestId { client, serial: 1 }, command);
                for version in versions {
                    let rows = write(format!("{version}INSERT INTO t VALUES (0) RETURNING rowid")).await;
                    assert_eq!(rows, Ok(Ok(format!("[[{client}]]"))));
                    assert_eq!(write(format!("{version}DELETE FROM t")).await, Err(WriteError::IdReused));
                }
            }
            node.stop().await.unwrap();
        });
    }
}
