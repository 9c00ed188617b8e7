//! Servers with damaged or restored files.

use std::fs;

use crate::harness::{Cluster, Node, program, signal, wait_until};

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
    damaged.wait_log(&["the repair waits"]);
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

#[test]
fn a_declaration_holds_until_it_is_withdrawn() {
    let mut cluster = Cluster::start(2, &[]);
    cluster.nodes[0].write("/kv/a", "kept");
    cluster.nodes.iter_mut().for_each(Node::kill);
    let withdraw =
        |node: &Node| program().args(["withdraw-copy", "--data-dir"]).arg(&node.dir).output().unwrap();
    let node = &mut cluster.nodes[0];
    assert!(!withdraw(node).status.success());
    raft_host::disk::internal::Marks::of(&node.dir).declare_restored().unwrap();
    node.start();
    responds(node, "/ready", 503, "waits for its repair");
    node.kill();
    assert!(withdraw(node).status.success());
    cluster.start_all();
    responds(&cluster.nodes[0], "/kv/a", 200, "kept");
    assert!(!cluster.nodes[0].dir.join("set-aside-1").exists());
}

#[test]
fn an_empty_server_refuses_stale_reads_and_warns_only_about_peers_that_were_up() {
    let mut cluster = Cluster::new(3, &[]);
    let [node, other, _] = &mut cluster.nodes[..] else { panic!("three nodes") };
    node.start();
    for path in ["/kv/a", "/kv", "/backup"] {
        responds(node, &format!("{path}?consistency=stale"), 503, "doesn't have the data");
    }
    let logs = |text| node.log().iter().any(|line| line.to_string().contains(text));
    assert!(!logs("can't connect to a peer"));
    other.start();
    wait_until("the connection", || logs("connected to a peer"));
    other.kill();
    wait_until("the warning", || logs("can't connect to a peer"));
}
