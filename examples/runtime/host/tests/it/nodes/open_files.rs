//! Runs nodes in processes that may open few files.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::process::{Command, Stdio};

use super::*;

/// The line that the other process prints when it has no free files.
const FULL: &str = "no free files";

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
fn with_few_files(test: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", r#"ulimit -n 100 && exec "$0" --nocapture "open_files::$1""#]);
    command.arg(std::env::current_exe().unwrap()).arg(test).env("TEST_FEW_FILES", "1");
    command
}

#[tokio::test]
async fn dropped_nodes_release_their_files() {
    if std::env::var_os("TEST_FEW_FILES").is_none() {
        let output = with_few_files("dropped_nodes").output().unwrap();
        return assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
    }
    let count_free = || std::iter::from_fn(|| File::open("/dev/null").ok()).collect::<Vec<_>>().len();
    let (before, mut sites, mut groups) = (count_free(), Vec::new(), Vec::new());
    // Five nodes fit only if they share their spare files.
    for _ in 0..5 {
        let (site, nodes) = cluster::<InMemory>(1).await;
        groups.push(nodes[0].group(GroupId(1), [id(1)], InMemory::default()).await.unwrap());
        sites.push(site);
    }
    // The handle of a group keeps its node running.
    for group in groups {
        group.write("+1").await.unwrap();
    }
    until("all files to be closed", async || count_free() >= before).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_free_files_still_connects_to_the_others() {
    let mut site = Site::new(2).await.with(electing);
    if let Ok(addrs) = std::env::var("TEST_ADDRS") {
        site.addrs = serde_json::from_str(&addrs).unwrap();
        let node = site.start::<InMemory>(1).await;
        has_leader(&node).await;
        tokio::task::spawn_blocking(use_up_files).await.unwrap();
        // The rest of the output would be that of a test.
        std::process::exit(0);
    }
    let second = site.start::<InMemory>(2).await;
    let mut first = with_few_files("a_node_without_free_files")
        // That process exits without removing its directory.
        .env("TMPDIR", site.dir.path())
        .env("TEST_ADDRS", serde_json::to_string(&site.addrs).unwrap())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let output = BufReader::new(first.stdout.take().unwrap());
    assert!(output.lines().any(|line| line.unwrap().contains(FULL)));
    second.stop().await.unwrap();
    // This needs connections in both directions.
    let second = site.start::<InMemory>(2).await;
    has_leader(&second).await;
    drop(first.stdin.take());
    first.wait().unwrap();
    second.stop().await.unwrap();
}
