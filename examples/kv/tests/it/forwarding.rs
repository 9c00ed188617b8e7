//! Checks that nodes forward requests to the leader.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use crate::harness::{Cluster, request, wait_until};
use crate::proxy::Network;

#[test]
fn every_node_accepts_every_request() {
    let mut cluster = Cluster::start(3, &["--browser-writes"]);
    let leader = cluster.leader();
    let leader = cluster.nodes[leader].id;
    for node in &cluster.nodes {
        let key = format!("/kv/from-{}%2F%FF", node.id);
        let put = node.put(&key, format!("by {}", node.id)).unwrap();
        assert_eq!((put.status, put.number("x-raft-node")), (204, leader));
        for other in &cluster.nodes {
            for consistency in ["linearizable", "lease"] {
                let read = other.get(&format!("{key}?consistency={consistency}")).unwrap();
                assert_eq!(
                    (read.status, read.text()),
                    (200, format!("by {}", node.id).as_str()),
                    "{consistency}"
                );
            }
            wait_until("the node has applied the write", || {
                other.get(&format!("{key}?consistency=stale")).is_ok_and(|read| read.status == 200)
            });
        }
        let swapped = node.put(&format!("{key}?expect=by+{}", node.id), "swapped").unwrap();
        assert_eq!(swapped.status, 204);
        let refused = node.put(&format!("{key}?expect=nothing"), "x").unwrap();
        assert_eq!((refused.status, refused.text()), (412, "swapped"));
        assert_eq!(node.delete(&key).unwrap().status, 204);
        assert_eq!(node.delete(&key).unwrap().status, 404);
        assert_eq!(node.get(&format!("/set?key=x&value={}", node.id)).unwrap().text(), "ok\n");
        assert_eq!(node.get("/get?key=x").unwrap().text(), node.id.to_string());
    }
}

/// Needed if each node runs behind a proxy or in a container.
#[test]
fn requests_are_forwarded_to_the_address_that_the_leader_advertises() {
    let mut cluster = Cluster::new(3, &[]);
    let mut outside = Network::default();
    let mut advertised = Vec::new();
    for node in &mut cluster.nodes {
        let addr = outside.add(0, node.id, node.http).to_string();
        node.set_argument("--advertise-http-addr", &addr);
        advertised.push(addr);
        node.start();
    }
    let leader = cluster.leader();
    let expected = advertised[leader].as_str();
    let followers = cluster.followers();
    let (leader, follower) = (&cluster.nodes[leader], &cluster.nodes[followers[0]]);
    let put = follower.put("/kv/k", "v").unwrap();
    assert_eq!((put.status, put.number("x-raft-node")), (204, leader.id));
    for node in [leader, follower] {
        assert_eq!(node.status().unwrap()["leader_http_addr"].as_str(), Some(expected));
    }
}

/// Starts two servers. The leader's HTTP address is that of `listener`. Returns the follower's position.
fn with_leader_at(listener: &TcpListener) -> (Cluster, usize) {
    let mut cluster = Cluster::new(2, &[]);
    for node in &mut cluster.nodes {
        node.set_argument("--advertise-http-addr", &listener.local_addr().unwrap().to_string());
        node.start();
    }
    let leader = cluster.leader();
    (cluster, 1 - leader)
}

/// The first attempt may have taken effect, so the refusal of the second one isn't the outcome.
#[test]
fn a_refusal_after_a_lost_answer_is_not_passed_on() {
    let leader = TcpListener::bind("127.0.0.1:0").unwrap();
    let (cluster, follower) = with_leader_at(&leader);
    let addr = cluster.nodes[follower].http;
    let client = std::thread::spawn(move || {
        let headers = [("x-client-id", "me"), ("x-serial", "1"), ("x-raft-timeout-ms", "1000")];
        request(addr, "PUT", "/kv/k", &headers, b"v").unwrap()
    });
    let mut received = 0;
    leader.set_nonblocking(true).unwrap();
    while !client.is_finished() {
        let Ok((mut stream, _)) = leader.accept() else {
            std::thread::sleep(Duration::from_millis(5));
            continue;
        };
        stream.set_nonblocking(false).unwrap();
        assert!(stream.read(&mut [0; 4096]).unwrap() > 0);
        if received > 0 {
            let body = r#"{ "error": "the disk is full", "outcome": "none" }"#;
            let head = "HTTP/1.1 507 Insufficient Storage\r\nx-raft-node: 1\r\nconnection: close";
            write!(stream, "{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
        }
        received += 1;
    }
    let answer = client.join().unwrap();
    assert_eq!((answer.status, answer.json()["outcome"].as_str()), (504, Some("unknown")), "{answer:?}");
    assert!(received > 1, "the write was sent only once");
}

/// Returns an address that answers nothing, like a machine without power: the kernel drops new connections,
/// because the listener's queue is full.
fn deaf() -> (TcpListener, Vec<TcpStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    rustix::net::listen(&listener, 0).unwrap();
    let addr = listener.local_addr().unwrap();
    let connect = || TcpStream::connect_timeout(&addr, Duration::from_millis(200)).ok();
    let queue = std::iter::from_fn(connect).collect();
    (listener, queue)
}

#[test]
fn a_write_that_could_not_be_sent_goes_to_the_next_leader() {
    let (silent, _queue) = deaf();
    let mut cluster = Cluster::new(3, &[]);
    cluster.nodes[0].set_argument("--advertise-http-addr", &silent.local_addr().unwrap().to_string());
    cluster.start_all();
    cluster.leader();
    let json = [("content-type", "application/json")];
    wait_until("the server that can't be reached leads", || {
        request(cluster.nodes[1].http, "POST", "/transfer", &json, br#"{ "to": 1 }"#).unwrap();
        cluster.nodes[0].role().as_deref() == Some("leader")
    });
    let follower = cluster.nodes[1].http;
    let put =
        move |timeout| request(follower, "PUT", "/kv/k", &[("x-raft-timeout-ms", timeout)], b"v").unwrap();
    // Less than the time limit for connecting.
    let refused = put("300");
    assert_eq!((refused.status, refused.json()["outcome"].as_str()), (503, Some("none")), "{refused:?}");

    let patient = std::thread::spawn(move || put("60000"));
    cluster.nodes[0].kill();
    assert_eq!(patient.join().unwrap().status, 204);
}

#[test]
fn a_request_is_forwarded_only_once() {
    let mut cluster = Cluster::start(3, &[]);
    let follower = cluster.followers()[0];
    let follower = &cluster.nodes[follower];
    let forwarded = [("x-raft-forwarded-by", "9")];
    let refused = request(follower.http, "PUT", "/kv/k", &forwarded, b"v").unwrap();
    assert_eq!((refused.status, refused.json()["outcome"].as_str()), (503, Some("none")));
    assert!(refused.headers.contains_key("x-raft-not-leader"));
    assert_eq!(follower.get("/kv/k").unwrap().status, 404);
}

#[test]
fn without_a_leader_a_request_waits_and_then_fails_with_the_reason() {
    let mut cluster = Cluster::new(3, &["--vouch"]);
    cluster.nodes[0].start();
    wait_until("the server answers", || cluster.nodes[0].get("/status").is_ok());
    let timeout = [("x-raft-timeout-ms", "300")];
    let write = request(cluster.nodes[0].http, "PUT", "/kv/k", &timeout, b"v").unwrap();
    assert_eq!((write.status, write.json()["outcome"].as_str()), (503, Some("none")));
    assert!(write.json()["error"].as_str().unwrap().contains("no leader is known"));
    let read = request(cluster.nodes[0].http, "GET", "/kv/k", &timeout, b"").unwrap();
    assert_eq!(read.status, 503);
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
}
