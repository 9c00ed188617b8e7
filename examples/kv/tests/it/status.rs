//! `raft-kv status`.

use serde_json::{Value, json};

use crate::cluster_command::Command;
use crate::harness::{program, wait_until};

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
