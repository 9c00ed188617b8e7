//! `GET /status` and `raft-kv status`.

use serde_json::{Value, json};

use crate::cluster_command::Command;
use crate::harness::{Cluster, program, request, wait_until};
use crate::output::Run;

/// The page of a cluster and load balancers pass requests on to any node.
#[test]
fn each_node_is_listed_with_its_own_address() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Command::start(dir.path());
    let page = format!("http://{}", cluster.page());
    let nodes = cluster.nodes().into_iter().map(|(id, http, _)| (json!(id), json!(http.to_string())));
    let expected: Vec<(Value, Value)> = nodes.collect();
    wait_until("all addresses are right", || {
        let output = program().args(["status", "--json", "--url", &page]).output().unwrap();
        let status: Value = serde_json::from_slice(&output.stdout).unwrap();
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let listed = nodes.map(|node| (node["id"].clone(), node["http_addr"].clone()));
        listed.collect::<Vec<_>>() == expected
    });
}

#[test]
fn the_binary_and_its_node_show_the_same_versions() {
    let cluster = Cluster::start(1, &[]);

    let (version, commands) = (env!("CARGO_PKG_VERSION"), raft_kv::command::KNOWN);
    let identity = std::fs::read_to_string(cluster.nodes[0].dir.join("IDENTITY")).unwrap();
    let format = identity.lines().find(|line| line.starts_with("format ")).unwrap();
    let (major, minor) = raft_host::PROTOCOL_VERSION;
    let details = format!("protocol {major}.{minor}, command version {commands}, data {format}\n");
    let output = program().arg("--version").run();
    assert_eq!([output.stdout, output.stderr], [format!("raft-kv {version}\n"), details]);

    let shown = format!("version {version}/{commands}  protocol {major}.{minor}  data {format}");
    wait_until("the status has them", || cluster.nodes[0].command(&["status"]).run().stdout.contains(&shown));
}

#[test]
fn a_leader_reports_the_progress_of_each_peer_and_why_it_waits() {
    let mut cluster = Cluster::steady(3, &[]);
    let [leader, second, third] = &mut cluster.nodes[..] else { panic!("three nodes") };
    let status = second.status().unwrap();
    assert_eq!((&status["progress"], &status["why_not_leader"]), (&json!([]), &json!("node 1 leads")));
    assert_eq!(status["leader_http_addr"], leader.http.to_string());

    third.kill();
    leader.write("/kv/k", "v");
    leader.wait_status("replication is paused", |status| {
        status["progress"][1]["why_paused"].as_str().is_some_and(|why| why.starts_with("the probe at index "))
    });
    second.pause();
    let (addr, patient) = (leader.http, [("x-raft-timeout-ms", "60000")]);
    let requests = ["PUT", "GET"]
        .map(|method| std::thread::spawn(move || request(addr, method, "/kv/k", &patient, b"")));
    leader.wait_status("the leader waits for both followers", |status| {
        status["why_not_committed"] == "durable on [1], not confirmed by [2, 3]"
            && status["why_read_waits"] == "heartbeats answered by [1], not yet by [2, 3]"
    });
    second.resume();
    third.start();
    assert_eq!(requests.map(|request| request.join().unwrap().unwrap().status), [204, 200]);
    for (place, id) in [(0, 2), (1, 3)] {
        leader.wait_status("the peer has all entries", |status| {
            let (peer, last) = (&status["progress"][place], status["last"].as_u64().unwrap());
            let is_flowing = peer["state"] == "replicate" && peer["why_paused"].is_null();
            is_flowing && peer["id"] == id && peer["match"] == last && peer["next"] == last + 1
        });
    }
    leader.wait_status("nothing waits", |status| {
        ["why_not_leader", "why_not_committed", "why_read_waits"].iter().all(|why| status[why].is_null())
    });
}
