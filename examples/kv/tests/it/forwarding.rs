//! Checks that nodes forward requests to the leader.

use std::net::TcpListener;

use crate::harness::{Cluster, request, wait_until};

/// Requests travel over the connections between nodes.
#[test]
fn forwarding_needs_no_http_address_of_the_leader() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let advertised = silent.local_addr().unwrap().to_string();
    let cluster = Cluster::steady(2, &["--advertise-http-addr", &advertised]);
    let follower = &cluster.nodes[1];
    let put = follower.put("/kv/k", "v").unwrap();
    assert_eq!((put.status, put.number("x-raft-node")), (204, 1));
    assert_eq!(follower.get("/kv/k?consistency=lease").unwrap().text(), "v");
    assert_eq!(follower.status().unwrap()["leader_http_addr"].as_str(), Some(advertised.as_str()));
    let (json, to) = ([("content-type", "application/json")], format!(r#"{{ "to": {} }}"#, follower.id));
    assert_eq!(request(follower.http, "POST", "/transfer", &json, to.as_bytes()).unwrap().status, 200);
}

#[test]
fn without_a_leader_a_request_waits_and_then_fails_with_the_reason() {
    let mut cluster = Cluster::new(3, &["--vouch"]);
    cluster.nodes[0].start();
    wait_until("the server answers", || cluster.nodes[0].get("/status").is_ok());
    let timeout = [("x-raft-timeout-ms", "300")];
    let write = request(cluster.nodes[0].http, "PUT", "/kv/refused", &timeout, b"v").unwrap();
    assert_eq!((write.status, write.json()["outcome"].as_str()), (503, Some("none")));
    assert!(write.json()["error"].as_str().unwrap().contains("no leader is known"));
    for target in ["/kv/k", "/kv/k?consistency=lease", "/health", "/ready"] {
        assert_eq!(request(cluster.nodes[0].http, "GET", target, &timeout, b"").unwrap().status, 503);
    }
    let stale = cluster.nodes[0].get("/kv/k?consistency=stale").unwrap();
    assert_eq!(stale.status, 404);

    // A request with a longer timeout succeeds as soon as there is a leader.
    let addr = cluster.nodes[0].http;
    let patient = std::thread::spawn(move || {
        request(addr, "PUT", "/kv/k", &[("x-raft-timeout-ms", "60000")], b"v").unwrap()
    });
    cluster.nodes[1].start();
    assert_eq!(patient.join().unwrap().status, 204);
    assert_eq!(cluster.nodes[0].get("/kv/k").unwrap().text(), "v");
    assert_eq!(cluster.nodes[0].get("/kv/refused").unwrap().status, 404);
}
