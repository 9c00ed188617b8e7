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
mod sql;
mod trial;
mod work;

use std::error::Error;
use std::io::stdin;
use std::path::Path;
use std::process::ExitCode;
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

type Node = Host<OnDisk<Database>>;

/// Tries SQL, and encodes it in the latest version that all members know.
async fn command(node: &Node, location: Location, sql: &str) -> Result<String, Box<dyn Error>> {
    if trial::is_needed(sql) {
        node.confirm(Consistency::Linearizable).await?;
        let sql = sql.to_owned();
        spawn_blocking(move || trial::run(&database::schema(&location)?, &sql)).await??;
    }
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

/// Writes a command once, even if an earlier attempt has encoded its SQL in the other version.
async fn write_once(node: &Node, id: RequestId, command: String) -> Result<Outcome, WriteError> {
    match node.write_once(id, command.clone()).await {
        Err(WriteError::IdReused) if node.command_version() >= 2 => {
            let other = match command.strip_prefix(sql::VERSION_2) {
                Some(sql) => sql.to_owned(),
                None => [sql::VERSION_2, &command].concat(),
            };
            // This only fetches the stored output. If the client is forgotten in between, the write expires.
            Ok(node.write_with(other, WriteOptions::new().id(id).since(Index::ZERO)).await?.output)
        }
        result => result,
    }
}

async fn respond(node: &Node, location: Location, line: &str) -> Result<String, Box<dyn Error>> {
    let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
    match (verb, &rest.splitn(3, ' ').collect::<Vec<_>>()[..]) {
        ("execute", _) => {
            let command = command(node, location, rest).await?;
            Ok(node.write(command).await??)
        }
        ("once", [client, serial, sql]) => {
            let id = RequestId { client: client.parse()?, serial: serial.parse()? };
            let command = command(node, location, sql).await?;
            Ok(write_once(node, id, command).await??)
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
    let result = if arguments == [trial::ARGUMENT] {
        trial::child()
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
    let location = node.read_stale(|database| database.location.clone());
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
        let (node, location, line) = (node.clone(), location.clone(), line?);
        // Lines that start with `once` run concurrently, so their responses name the client.
        let client = line.strip_prefix("once ").and_then(|rest| rest.split(' ').next());
        let label = client.map(|client| format!("client {client}: "));
        let is_concurrent = label.is_some();
        let task = runtime.spawn(async move {
            let response =
                respond(&node, location, &line).await.unwrap_or_else(|error| format!("error: {error}"));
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
