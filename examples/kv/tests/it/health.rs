//! The probes and commands that show the health of a node and of its cluster.

use crate::harness::{Cluster, Node, program, request, wait_for, wait_until};
use crate::output::Run;

/// Repeats a command until it ends with this code and prints these words.
fn expect(node: &Node, line: &str, code: i32, words: &str) -> String {
    wait_for(&format!("`{line}` says: {words}"), || {
        let output = node.command(&Vec::from_iter(line.split(' '))).run();
        Some(output.text()).filter(|text| output.code == code && text.contains(words))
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
    let urls = clusters.each_ref().map(|cluster| format!("http://{}", cluster.nodes[0].http)).join(",");
    for line in ["status", "status --json"] {
        let run = || program().args(line.split(' ')).args(["--url", &urls]).run();
        let text = wait_for("a refusal", || Some(run()).filter(|output| output.code == 1)).text();
        assert!(text.contains("different clusters"), "{text}");
    }
}

#[test]
fn every_node_names_the_way_out_after_two_of_three_disks_are_lost() {
    let mut cluster = Cluster::start(3, &[]);
    expect(&cluster.nodes[0], "health --cluster", 0, "survives 1 more failure");
    cluster.nodes[0].wait_status("the directories are recorded", |it| it["cluster_uid"].is_string());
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
fn every_node_names_the_way_out_after_two_disks_are_lost_under_a_running_leader() {
    let mut cluster = Cluster::start(3, &["--election-ticks", "25"]);
    expect(&cluster.nodes[0], "health --cluster", 0, "survives 1 more failure");
    for node in &cluster.nodes {
        node.wait_status("the directories are recorded", |it| it["cluster_uid"].is_string());
    }
    let followers = cluster.followers();
    followers.iter().for_each(|at| cluster.nodes[*at].kill());
    for at in followers {
        cluster.nodes[at].wipe();
        cluster.nodes[at].start();
    }
    for node in &cluster.nodes {
        expect(node, "health", 4, "recover a new cluster");
        expect(node, "health --cluster", 4, "too many voters have lost their data");
    }
}

#[test]
fn monitoring_responds_while_the_state_machine_hangs() {
    let mut cluster = Cluster::start(1, &["--request-timeout-ms", "1000"]);
    let node = &mut cluster.nodes[0];
    node.write("/kv/a", "1");
    node.wait_status("the key counts", |status| status["keys"] == 1);
    node.inject(r#"{"hang": 600000}"#);
    wait_until("a write fails", || node.put("/kv/a", "2").unwrap().status >= 500);
    // The leader's clock for leases has been waiting for the store meanwhile.
    node.wait_status("the status", |status| status["keys"] == 1);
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
    node.wait_status("the hold ends", |status| status["upgrade_held"] == false);
}

#[test]
fn a_cluster_begins_only_by_a_bootstrap_and_only_once() {
    let bootstrap = |node: &Node, code, words| {
        let output = program().arg("bootstrap").args(&node.arguments[1..]).run();
        assert!(output.code == code && output.text().contains(words), "{output:?}");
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
    cluster.nodes[1].wait_status("the identity", |it| it["cluster_uid"].is_string());

    let node = &mut cluster.nodes[0];
    node.kill();
    node.wipe();
    bootstrap(node, 2, "already");
    // The first node of a cluster that has grown lists only itself.
    let itself = node.member();
    node.set_argument("--cluster", itself);
    bootstrap(node, 0, "raft-kv start");
    node.start();
    wait_until("the former peers stop the node", || {
        assert!(!node.put("/kv/k", "lost").is_ok_and(|response| response.status == 204));
        !node.is_running()
    });
    node.kill();
    node.wipe();
    node.start();
    expect(node, "get k", 0, "kept");
}

#[test]
fn each_warning_has_an_alert() {
    use raft_host::health::{Problem, ProblemKind};

    let rules =
        || include_str!("../../deploy/alerts.yml").lines().filter(|line| line.contains("raft_problem"));
    for &kind in ProblemKind::ALL.iter().filter(|kind| **kind != ProblemKind::Unknown) {
        assert!(
            Problem::new(kind, "").is_fault || rules().any(|rule| rule.contains(kind.name())),
            "{kind:?}"
        );
    }
}

#[test]
fn the_default_probe_of_haproxy_gets_the_status_of_a_get() {
    let mut cluster = Cluster::new(2, &["--request-timeout-ms", "500"]);
    let (http, etcd) = (cluster.nodes[0].http, cluster.serve_etcd()[0]);
    cluster.start_all();
    let expect = |status: &str| {
        for (addr, path) in [(http, "/ready"), (http, "/health"), (etcd, "/readyz"), (etcd, "/health")] {
            let probe = format!("OPTIONS {path} HTTP/1.0\r\n\r\n");
            let response = || crate::harness::exchange(addr, probe.as_bytes()).unwrap_or_default();
            wait_until(&format!("{path} returns {status}"), || {
                response().get(9..12) == Some(status.as_bytes())
            });
        }
    };
    expect("200");
    let response = request(http, "OPTIONS", "/cluster/health", &[], b"").unwrap();
    assert!(response.status == 200 && response.json()["members"].is_array(), "{response:?}");
    cluster.nodes[1].kill();
    expect("503");
}
