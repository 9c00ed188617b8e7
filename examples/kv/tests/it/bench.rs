//! Tests `raft-kv bench`: the reported counts, not the speed.

use std::io::Read;
use std::process::Stdio;

use crate::harness::{Cluster, program, signal};
use crate::output::Run;

/// Returns the words of the line that starts with `begin`.
fn words<'a>(text: &'a str, begin: &str) -> Vec<&'a str> {
    let line = text.lines().find(|line| line.starts_with(begin));
    line.unwrap_or_else(|| panic!("no line starts with `{begin}`: {text}")).split_whitespace().collect()
}

fn number(words: &[&str], place: usize) -> u64 {
    words[place].parse().unwrap_or_else(|_| panic!("{words:?}"))
}

#[test]
fn it_starts_its_own_cluster_and_removes_it_afterwards() {
    let dir = tempfile::tempdir().unwrap();
    let text = program()
        .args(["bench", "--writes", "200", "--reads", "50", "--clients", "16", "--election-ticks", "30"])
        .arg("--temp-dir")
        .arg(dir.path())
        .succeeds();
    assert_eq!(text.contains("the servers aren't optimised"), env!("RAFT_KV_OPT_LEVEL") == "0", "{text}");
    let writes = words(&text, "writes");
    assert_eq!((number(&writes, 1), number(&writes, 3)), (200, 0), "{text}");
    // Each client alternates between reads and writes, and may end with either.
    let reads = number(&words(&text, "reads"), 1);
    assert!((180..=220).contains(&reads), "{text}");
    let nodes: Vec<Vec<&str>> = (1..=3).map(|id| words(&text, &format!("node {id}"))).collect();
    let leader = nodes.iter().find(|words| words[2] == "leader").unwrap_or_else(|| panic!("{text}"));
    assert!((1..=201).contains(&number(leader, 3)), "at most one sync per write: {text}");
    assert!(number(leader, 6) >= 400, "each write is sent to two followers: {text}");
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "the data directory must be removed");
}

#[test]
fn it_prints_its_report_even_if_interrupted() {
    let cluster = Cluster::start(1, &[]);
    let node = &cluster.nodes[0];
    let mut bench = node
        .command(&["bench", "--for", "1440m", "--clients", "4"])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let before = node.status().unwrap()["last"].as_u64().unwrap();
    node.wait_status("it writes", |status| status["last"].as_u64().unwrap() >= before + 20);
    signal("INT", bench.id());
    let mut text = String::new();
    bench.stdout.take().unwrap().read_to_string(&mut text).unwrap();
    assert!(bench.wait().unwrap().success(), "{text}");
    assert!(text.contains("interrupted after"), "{text}");
    let writes = words(&text, "writes");
    assert!(number(&writes, 1) >= 16, "{text}");
    assert_eq!(number(&writes, 3), 0, "writes in flight must be completed: {text}");
    assert_eq!(words(&text, "node 1")[2], "leader");
}
