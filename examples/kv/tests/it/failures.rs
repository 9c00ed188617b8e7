//! Checks the responses of the HTTP API while processes are suspended or killed.

use std::time::{Duration, Instant};

use crate::harness::{Cluster, LONG, request};

#[test]
fn a_suspended_follower_does_not_block_writes() {
    let mut cluster = Cluster::steady(3, &[]);
    let (leader, followers) = (0, [1, 2]);
    cluster.nodes[followers[0]].pause();
    let started = Instant::now();
    let big = vec![b'x'; 200_000];
    for number in 0..60 {
        // Write through the leader and the other follower, and more data than fits into the socket buffers.
        let node = &cluster.nodes[if number % 2 == 0 { leader } else { followers[1] }];
        assert_eq!(node.put(&format!("/kv/{number}"), &big).unwrap().status, 204);
    }
    assert!(started.elapsed() < LONG / 2, "60 writes took {:?}", started.elapsed());
    cluster.nodes[followers[0]].resume();
    let last = cluster.nodes[leader].put("/kv/last", "v").unwrap().number("x-raft-index");
    cluster.wait_applied(last);
    let read = cluster.nodes[followers[0]].get("/kv/59?consistency=stale").unwrap();
    assert_eq!(read.body.len(), big.len());
}

#[test]
fn a_resumed_leader_serves_no_stale_reads() {
    let mut cluster = Cluster::start(3, &[]);
    let old = cluster.leader();
    cluster.nodes[old].write("/kv/k", "old");
    cluster.nodes[old].pause();
    let new = cluster.leader();
    assert_ne!(new, old);
    cluster.nodes[new].write("/kv/k", "new");
    cluster.nodes[old].resume();
    // The old leader's lease has expired, so it must not return the old value.
    for consistency in ["lease", "linearizable", "lease", "linearizable"] {
        let timeout = [("x-raft-timeout-ms", "20000")];
        let target = format!("/kv/k?consistency={consistency}");
        let read = request(cluster.nodes[old].http, "GET", &target, &timeout, b"").unwrap();
        assert_eq!((read.status, read.text()), (200, "new"), "{consistency}");
    }
}

#[test]
fn reads_and_writes_with_a_serial_are_retried_if_the_leader_hangs() {
    let mut cluster = Cluster::start(3, &[]);
    let [old, other, _] = cluster.roles();
    cluster.nodes[other].write("/kv/k", "v");
    cluster.nodes[old].pause();
    // The follower forwards both requests to the suspended leader first, and then to its successor.
    let addr = cluster.nodes[other].http;
    let read = std::thread::spawn(move || {
        request(addr, "GET", "/kv/k?consistency=lease", &[("x-raft-timeout-ms", "50000")], b"").unwrap()
    });
    let headers =
        [("x-client-id", "me"), ("x-serial", "1"), ("x-since", "0"), ("x-raft-timeout-ms", "50000")];
    let started = Instant::now();
    assert_eq!(request(addr, "PUT", "/kv/once?expect-absent", &headers, b"v").unwrap().status, 204);
    let read = read.join().unwrap();
    assert_eq!((read.status, read.text()), (200, "v"));
    assert!(started.elapsed() < Duration::from_secs(40), "it took {:?}", started.elapsed());
}

#[test]
fn a_server_shuts_down_even_if_a_request_is_pending() {
    let mut cluster = Cluster::steady(3, &[]);
    let (leader, followers) = (0, [1, 2]);
    for place in &followers {
        cluster.nodes[*place].pause();
    }
    let addr = cluster.nodes[leader].http;
    let pending =
        std::thread::spawn(move || request(addr, "PUT", "/kv/k", &[("x-raft-timeout-ms", "60000")], b"v"));
    cluster.nodes[leader]
        .wait_status("the write waits", |status| status["waiting_writes"].as_u64() >= Some(1));
    let started = Instant::now();
    assert!(cluster.nodes[leader].stop().success());
    assert!(started.elapsed() < Duration::from_secs(20));
    // The client must not learn that the write succeeded, nor that it failed for certain.
    if let Ok(answer) = pending.join().unwrap() {
        assert_eq!(answer.status, 504, "{answer:?}");
    }
    for place in followers {
        cluster.nodes[place].resume();
    }
}
