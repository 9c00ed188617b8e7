//! Adds nodes that don't run, or not yet. The operator must learn what the cluster waits for.

use serde_json::json;

use super::{PATIENT, post, wait_members};
use crate::harness::{Cluster, free_addr, request, wait_for, wait_until};
use crate::output::{Output, Run};

/// The next step of the handbook would delete the data of the node to replace.
#[test]
fn the_command_fails_if_the_new_node_does_not_respond() {
    let cluster = Cluster::steady(3, &[]);
    let addr = free_addr().to_string();
    let arguments = ["member", "add", "--id", "4", "--raft-addr", &addr, "--replaces", "3"];
    let Output { code, stderr: said, .. } = cluster.nodes[0].command(&arguments).run();
    assert_eq!(code, 4, "{said}");
    let lines: Vec<&str> = said.lines().collect();
    let why = format!("node 4 doesn't respond at {addr}");
    assert!(lines[0].starts_with("raft-kv: waiting: ") && lines[0].contains(&why), "{said}");
    let last = lines.last().unwrap();
    assert!(last.contains("Nothing was changed") && last.contains("Keep node 3"), "{said}");
    wait_members(&cluster.nodes[0], &[1, 2, 3], &[]);
}

/// Programs add a voter with a single request, and start it afterwards.
#[test]
fn the_api_adds_a_learner_that_will_be_started_later() {
    let mut cluster = Cluster::steady(3, &[]);
    let place = cluster.join(4);
    let raft = cluster.nodes[place].raft.to_string();
    cluster.nodes[place].kill();
    let body = json!({ "id": 4, "raft_addr": raft, "role": "voter" });
    let soon = [("x-raft-timeout-ms", "1000"), PATIENT[1]];
    let answer =
        request(cluster.nodes[0].http, "POST", "/members", &soon, body.to_string().as_bytes()).unwrap();
    assert!(answer.status == 202 && answer.json()["responds"] == false, "{answer:?}");
    assert_eq!((&answer.json()["voters"], &answer.json()["learners"]), (&json!([1, 2, 3]), &json!([4])));
    cluster.nodes[place].start();
    assert_eq!(post(&cluster.nodes[0], "/members", &body).status, 200);
    // A voter that is there already still replaces another one.

    cluster.nodes[0].command(&["member", "add", "--id", "4", "--replaces", "2"]).succeeds();

    wait_members(&cluster.nodes[0], &[1, 3, 4], &[]);
}

#[test]
fn an_address_for_clients_is_refused() {
    let mut cluster = Cluster::steady(2, &[]);

    let body = json!({ "id": 4, "raft_addr": cluster.nodes[0].http, "role": "voter" });
    assert_eq!(post(&cluster.nodes[0], "/members", &body).status, 409);
    // The leader doesn't know this address yet.
    let new = cluster.join(4);
    let body = json!({ "id": 4, "raft_addr": cluster.nodes[new].http.to_string(), "role": "voter" });
    let refused = post(&cluster.nodes[0], "/members?if-reachable", &body);
    assert!(refused.status == 409 && refused.text().contains("an HTTP server answers"), "{refused:?}");
}

#[test]
fn a_new_cluster_names_the_way_out_if_a_voter_is_lost() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    let why = wait_for("an election without node 3", || {
        let health = cluster.nodes[0].get("/health").ok().filter(|health| health.status == 503)?;
        Some(health.json()["error"].as_str()?.to_owned()).filter(|why| why.contains("waiting for node 3"))
    });
    assert!(why.contains("start the others with --vouch"), "{why}");
    cluster.nodes[0].wait_log(&["no leader yet", "node 3"]);
    let status = cluster.nodes[0].command(&["status"]).run().stdout;
    assert!(status.contains("no leader: ") && status.contains("waiting for node 3"), "{status}");
    cluster.nodes[2].start();
    cluster.leader();
    wait_until("the node is healthy", || {
        cluster.nodes[0].get("/health").is_ok_and(|health| health.status == 200)
    });
}
