//! `raft-kv status`.

use serde_json::{Value, json};

use crate::cluster_command::Command;
use crate::harness::{Cluster, program, wait_until};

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
    let run = |arguments: &[&str]| {
        let output = program().args(arguments).output().unwrap();
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap())
    };
    let (version, commands) = (env!("CARGO_PKG_VERSION"), raft_kv::command::KNOWN);
    let identity = std::fs::read_to_string(cluster.nodes[0].dir.join("IDENTITY")).unwrap();
    let format = identity.lines().find(|line| line.starts_with("format ")).unwrap();
    let (major, minor) = raft_host::PROTOCOL_VERSION;
    let details = format!("protocol {major}.{minor}, command version {commands}, data {format}\n");
    assert_eq!(run(&["--version"]), [format!("raft-kv {version}\n"), details]);
    let url = format!("http://{}", cluster.nodes[0].http);
    let shown = format!("version {version}/{commands}  protocol {major}.{minor}  data {format}");
    wait_until("the status has them", || run(&["status", "--url", &url])[0].contains(&shown));
}
