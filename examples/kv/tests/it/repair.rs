//! Servers with damaged or restored files.

use std::fs;

use crate::harness::{Cluster, Node, signal, wait_until};

fn responds(node: &Node, target: &str, status: u16, text: &str) {
    wait_until(text, || node.get(target).is_ok_and(|it| it.status == status && it.text().contains(text)));
}

#[test]
fn a_server_waits_visibly_and_repairs_itself_once_a_majority_runs() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.nodes[0].write("/kv/a", "kept");
    cluster.nodes.iter().for_each(|node| responds(node, "/health", 200, ""));
    let [_, other, damaged] = &mut cluster.nodes[..] else { panic!("three nodes") };
    assert!(other.stop().success() && damaged.stop().success());
    fs::remove_file(damaged.dir.join("IDENTITY")).unwrap();
    damaged.start();
    responds(damaged, "/ready", 503, "raft-kv recover");
    wait_until("the log", || damaged.log().iter().any(|line| line.to_string().contains("the repair waits")));
    signal("TERM", damaged.pid());
    wait_until("the end", || !damaged.is_running());
    assert!(damaged.stop().success() && damaged.dir.join("log-1").exists());

    damaged.start();
    other.start();
    responds(damaged, "/kv/a?consistency=stale", 200, "kept");
    assert!(damaged.dir.join("set-aside-1/log-1").exists());

    damaged.kill();
    damaged.add_flag("--restored-copy");
    damaged.start();
    responds(damaged, "/kv/a?consistency=stale", 200, "kept");
    assert!(damaged.dir.join("set-aside-2/IDENTITY").exists());
}
