//! The routes and commands that change the members and the leader. raft-host tests the rules behind them.

mod adding;

use std::process::Stdio;

use serde_json::{Value, json};

use crate::harness::{Cluster, Node, Response, request, signal, wait_until};
use crate::output::Run;

const PATIENT: [(&str, &str); 2] =
    [("x-raft-timeout-ms", "50000"), ("content-type", "application/json; charset=utf-8")];

fn post(node: &Node, target: &str, body: &Value) -> Response {
    request(node.http, "POST", target, &PATIENT, body.to_string().as_bytes()).unwrap()
}

/// Waits until this node has applied a configuration with these voters and learners.
fn wait_members(node: &Node, voters: &[u64], learners: &[u64]) {
    node.wait_status("the node has applied the membership change", |status| {
        status["conf_state"]["voters"] == json!(voters) && status["conf_state"]["learners"] == json!(learners)
    });
}

#[test]
fn leadership_is_transferred_and_invalid_requests_are_rejected() {
    let mut cluster = Cluster::steady(3, &[]);
    let other = &cluster.nodes[2];
    for (body, reason) in [
        (json!({ "to": 9 }), "node 9 is not a member of the cluster"),
        (json!({ "to": 1 }), "the node is already the leader"),
    ] {
        let refused = post(other, "/transfer", &body);
        assert_eq!(refused.status, 409, "{refused:?}");
        assert_eq!(refused.json()["error"], reason);
    }
    let answer = post(other, "/transfer", &json!({ "to": 2 }));
    assert_eq!(answer.status, 200, "{answer:?}");
    // The old leader, which has carried out the request, knows the new leader.
    assert_eq!(cluster.nodes[0].status().unwrap()["leader"], 2);
    assert_eq!(cluster.leader(), 1);

    let node = &cluster.nodes[0];
    for (body, reason) in [
        ("{", "EOF"),
        ("{\"id\":0,\"role\":\"voter\"}", "at least 1"),
        ("{\"id\":4,\"role\":\"king\"}", "king"),
    ] {
        let refused = request(node.http, "POST", "/members", &PATIENT, body.as_bytes()).unwrap();
        assert_eq!(refused.status, 400, "{refused:?}");
        assert!(refused.text().contains(reason), "{refused:?}");
    }
    let refused = post(node, "/members", &json!({ "id": 4, "role": "voter" }));
    assert_eq!(refused.status, 409, "{refused:?}");
    assert_eq!(node.delete("/members/9").unwrap().status, 409);
    // A follower reports its own removal.
    assert_eq!(request(node.http, "DELETE", "/members/1", &PATIENT, b"").unwrap().status, 200);
}

/// One of three nodes is down. Without another one, the rest would be no majority.
#[test]
fn a_removal_that_would_stop_the_cluster_is_refused() {
    let mut cluster = Cluster::steady(3, &[]);
    let [leader, dead, healthy] = [0, 1, 2];
    // Even by force, the leader removes no voter before the others have caught up.
    cluster.nodes[leader].wait_status("both followers have caught up", |status| {
        status["progress"].as_array().unwrap().iter().all(|peer| peer["caught_up"] == true)
    });
    cluster.nodes[dead].kill();
    let target = format!("/members/{}", cluster.nodes[healthy].id);
    let remove = |query: &str| {
        request(cluster.nodes[leader].http, "DELETE", &format!("{target}{query}"), &PATIENT, b"").unwrap()
    };
    cluster.nodes[leader].wait_status("the leader notices", |status| status["peers"][0]["error"].is_string());
    let refused = remove("");
    assert_eq!(refused.status, 409);
    assert!(refused.text().contains("the cluster would stop"), "{refused:?}");
    assert_eq!(cluster.nodes[leader].put("/kv/k", "v").unwrap().status, 204);
    assert_eq!(remove("?force=false").status, 409);
    let removed = remove("?force");
    assert_eq!(removed.status, 200, "{removed:?}");

    // The leader still appends changes, but can't commit them.
    let (addr, soon) = (cluster.nodes[leader].http, [("x-raft-timeout-ms", "1000"), PATIENT[1]]);
    let unknown = request(addr, "POST", "/upgrade", &soon, br#"{"do": "hold"}"#).unwrap();
    assert_eq!(unknown.status, 504, "{unknown:?}");
}

#[test]
fn the_command_line_manages_the_cluster_through_any_node() {
    let mut cluster = Cluster::steady(3, &[]);
    cluster.join(4);
    let (node, new) = (&cluster.nodes[1], &cluster.nodes[3]);
    let run = |arguments: &[&str]| node.command(arguments).succeeds();

    let added = run(&["member", "add", "--id", "4", "--raft-addr", &new.raft.to_string()]);
    assert_eq!(added, "node 4 is a voter now; voters [1,2,3,4], learners []\n");
    wait_members(node, &[1, 2, 3, 4], &[]);
    let list = run(&["member", "list"]);
    assert_eq!(list.lines().count(), 4, "{list}");
    assert!(list.contains(&format!("raft {}", new.raft)) && list.contains("leader"), "{list}");
    wait_until("clients learn the address of the new node", || {
        node.get("/members").unwrap().json()["members"][3]["http_addr"] == new.http.to_string()
    });

    assert_eq!(run(&["transfer", "2"]), "leadership was transferred to node 2\n");
    node.command(&["transfer", "7"]).reports(1, "raft-kv: node 7 is not a member of the cluster\n");
    assert_eq!(run(&["member", "remove", "--id", "4"]), "node 4 is removed; voters [1,2,3], learners []\n");

    let table = run(&["status"]);
    assert!(table.lines().count() >= 3 && table.contains("leader"), "{table}");
    let mut watch = node
        .command(&["status", "--watch", "--every-ms", "20"])
        .stdout(Stdio::piped())
        .stderr(cases::captured::output())
        .spawn()
        .unwrap();
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(watch.stdout.take().unwrap()));
    for _ in 0..20 {
        let line = lines.next().unwrap().unwrap();
        assert!(line.starts_with("node ") || line.starts_with("the cluster "), "{line}");
    }
    signal("INT", watch.id());
    while lines.next().is_some() {}
    assert!(watch.wait().unwrap().success());
}
