//! The probes and commands that show the health of a node and of its cluster.

use crate::harness::{Cluster, Node, program, wait_for, wait_until};

/// Returns the exit code of a command, and all that it prints.
fn run(nodes: &[&Node], line: &str) -> (i32, String) {
    let urls: Vec<String> = nodes.iter().map(|node| format!("http://{}", node.http)).collect();
    let output = program().args(line.split(' ')).args(["--url", &urls.join(",")]).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Repeats a command until it ends with this code and prints these words.
fn expect(node: &Node, line: &str, code: i32, words: &str) -> String {
    wait_for(&format!("`{line}` says: {words}"), || {
        Some(run(&[node], line))
            .filter(|found| found.0 == code && found.1.contains(words))
            .map(|found| found.1)
    })
}

#[test]
fn a_dead_voter_is_shown_after_the_others_have_restarted() {
    let mut cluster = Cluster::start(3, &[]);
    expect(&cluster.nodes[0], "health --cluster", 0, "survives 1 more failure");
    expect(&cluster.nodes[0], "health --can-stop 2", 0, "node 2 can be stopped");
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes[..2].iter_mut().for_each(Node::start);
    let new = cluster.join(4);
    let node = &cluster.nodes[0];
    let table = expect(node, "status", 0, "survives no further failure");
    assert!(table.lines().any(|it| it.starts_with("node 3") && it.ends_with("doesn't respond")), "{table}");
    assert!(table.contains(" lag ") && table.contains(env!("CARGO_PKG_VERSION")), "{table}");
    expect(node, "health --cluster", 4, "node 3 doesn't respond");
    expect(node, "health --can-stop 2", 4, "no healthy majority without node 2");

    let add = format!("member add --id 4 --role voter --raft-addr {}", cluster.nodes[new].raft);
    expect(node, &add, 0, "warning: voter 3 isn't healthy");
}

#[test]
fn status_refuses_the_nodes_of_two_clusters() {
    let clusters = [(); 2].map(|()| Cluster::start(1, &[]));
    let nodes = clusters.each_ref().map(|cluster| &cluster.nodes[0]);
    for line in ["status", "status --json"] {
        let text = wait_for("a refusal", || Some(run(&nodes, line)).filter(|(code, _)| *code == 1)).1;
        assert!(text.contains("different clusters"), "{text}");
    }
}

#[test]
fn every_node_names_the_way_out_after_two_of_three_disks_are_lost() {
    let mut cluster = Cluster::start(3, &[]);
    expect(&cluster.nodes[0], "health --cluster", 0, "survives 1 more failure");
    let has_identity = || cluster.nodes[0].status().is_some_and(|it| it["cluster_uid"].is_string());
    wait_until("the directories are recorded", has_identity);
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    expect(&cluster.nodes[0], "health", 4, "no leader is known");
    for node in &mut cluster.nodes[1..] {
        node.wipe();
        node.start();
    }
    expect(&cluster.nodes[0], "health", 4, "too many voters have lost their data (node 2, 3)");
    cluster.nodes.iter().for_each(|node| drop(expect(node, "health", 4, "recover a new cluster")));
}

#[test]
fn monitoring_responds_while_the_state_machine_hangs() {
    let mut cluster = Cluster::start(1, &["--request-timeout-ms", "1000"]);
    let node = &mut cluster.nodes[0];
    node.write("/kv/a", "1");
    wait_until("the key counts", || node.status().is_some_and(|status| status["keys"] == 1));
    node.inject(r#"{"hang": 600000}"#);
    wait_until("a write fails", || node.put("/kv/a", "2").unwrap().status >= 500);
    // The leader's clock for leases has been waiting for the store meanwhile.
    wait_until("the status", || node.status().is_some_and(|status| status["keys"] == 1));
    wait_until("the metrics", || node.get("/metrics").unwrap().text().contains("\nraft_kv_keys 1\n"));
}

#[test]
fn an_upgrade_is_held_until_it_is_confirmed() {
    let mut cluster = Cluster::start(2, &[]);
    let follower = cluster.followers()[0];
    let node = &cluster.nodes[follower];
    expect(node, "upgrade hold", 0, "held back");
    expect(node, "status", 0, "until `raft-kv upgrade confirm`");
    expect(node, "upgrade confirm", 0, "confirmed");
    wait_until("the hold ends", || node.status().is_some_and(|status| status["upgrade_held"] == false));
}

#[test]
fn a_cluster_begins_only_by_a_bootstrap_and_only_once() {
    let bootstrap = |node: &Node, code, words| {
        let output = program().arg("bootstrap").args(&node.arguments[1..]).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.code() == Some(code) && text.contains(words), "{text}");
    };
    let mut cluster = Cluster::new(3, &[]);
    cluster.nodes.iter().for_each(Node::wipe);
    cluster.start_all();
    for node in &mut cluster.nodes {
        expect(node, "health", 4, "stop the node and bootstrap it");
        bootstrap(node, 2, "must be stopped");
        node.stop();
        bootstrap(node, 0, "raft-kv start");
        bootstrap(node, 2, "already");
    }
    cluster.start_all();
    cluster.leader();
    cluster.nodes[0].write("/kv/k", "kept");
    expect(&cluster.nodes[0], "health --cluster", 0, "survives 1 more failure");
    wait_until("the identity", || cluster.nodes[1].status().is_some_and(|it| it["cluster_uid"].is_string()));

    let node = &mut cluster.nodes[0];
    node.kill();
    node.wipe();
    bootstrap(node, 2, "already");
    // The first node of a cluster that has grown lists only itself.
    let itself = node.member();
    node.set_argument("--cluster", itself);
    node.start();
    expect(node, "get k", 0, "kept");
}
