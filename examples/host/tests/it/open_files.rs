//! Runs nodes in processes that may open few files.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use raft_host::{GroupId, Host, Index, Options, StateMachine, WriteSnapshot};
use tokio::time::timeout;

/// The longest time that the test waits for anything.
const LIMIT: Duration = Duration::from_secs(60);
/// The line that the other process prints when it has no free files.
const FULL: &str = "no free files";

struct Nothing;

impl StateMachine for Nothing {
    type Output = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&mut self) -> WriteSnapshot {
        Box::new(|_| Ok(()))
    }

    fn restore(_: &mut dyn Read) -> io::Result<Nothing> {
        Ok(Nothing)
    }
}

async fn start(dir: &Path, id: u64, addrs: &str) -> Host<Nothing> {
    let members: Vec<(u64, &str)> = (1..).zip(addrs.split(',')).collect();
    let listen = members.iter().find(|member| member.0 == id).unwrap().1;
    let options = Options::new(id, dir.join(id.to_string())).listen(listen).new_cluster(members);
    crate::start(Options { timeout: Duration::from_secs(2), ..options }, Nothing).await.unwrap()
}

/// Runs node 1 until the other process closes the input. Takes all free files, as the clients of a service
/// may.
fn use_up_files() {
    let (mut files, mut told) = (Vec::new(), false);
    std::thread::spawn(move || {
        loop {
            while let Ok(file) = File::open("/dev/null") {
                files.push(file);
            }
            if !std::mem::replace(&mut told, true) {
                println!("{FULL}");
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    });
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
}

/// Returns a command that runs a test again with 100 files, because the limit holds for a whole process.
fn with_few_files(test: &str, dir: &Path) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", r#"ulimit -n 100 && exec "$0" --nocapture "open_files::$1""#]);
    command.arg(std::env::current_exe().unwrap()).arg(test).env("TEST_DIR", dir);
    command
}

#[tokio::test]
async fn dropped_nodes_release_their_files() {
    let Some(dir) = std::env::var_os("TEST_DIR") else {
        let dir = tempfile::tempdir().unwrap();
        let output = with_few_files("dropped_nodes", dir.path()).output().unwrap();
        return assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
    };
    let count_free = || std::iter::from_fn(|| File::open("/dev/null").ok()).collect::<Vec<_>>().len();
    let (before, mut groups) = (count_free(), Vec::new());
    // Five nodes fit only if they share their spare files.
    for id in 1..=5 {
        let options = Options { timeout: LIMIT, ..Options::new(id, Path::new(&dir).join(id.to_string())) };
        let node = crate::start(options, Nothing).await.unwrap();
        groups.push(node.group(GroupId(1), raft_host::NodeId::new(id), Nothing).await.unwrap());
    }
    // The handle of a group keeps its node running.
    for group in groups {
        group.write("+1").await.unwrap();
    }
    let released = async {
        while count_free() < before {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(LIMIT, released).await.expect("all files are closed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_free_files_still_connects_to_the_others() {
    if let (Some(dir), Ok(addrs)) = (std::env::var_os("TEST_DIR"), std::env::var("TEST_ADDRS")) {
        let node = start(Path::new(&dir), 1, &addrs).await;
        timeout(LIMIT, node.leader_other_than(None)).await.unwrap();
        tokio::task::spawn_blocking(use_up_files).await.unwrap();
        // The rest of the output would be that of a test.
        std::process::exit(0);
    }
    let dir = tempfile::tempdir().unwrap();
    let addrs = crate::addresses::free(2).into_iter().map(|(_, addr)| addr).collect::<Vec<_>>().join(",");
    let second = start(dir.path(), 2, &addrs).await;
    let mut first = with_few_files("a_node_without_free_files", dir.path())
        .env("TEST_ADDRS", &addrs)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let output = BufReader::new(first.stdout.take().unwrap());
    assert!(output.lines().any(|line| line.unwrap().contains(FULL)));
    second.stop().await.unwrap();
    drop(second);
    // This needs connections in both directions.
    let second = start(dir.path(), 2, &addrs).await;
    let led = timeout(LIMIT, second.leader_other_than(None)).await;
    drop(first.stdin.take());
    first.wait().unwrap();
    led.unwrap();
    second.stop().await.unwrap();
}
