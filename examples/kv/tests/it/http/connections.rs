//! Connections of clients: how they end, and how many there can be.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use crate::harness::{Cluster, LONG, STEADY, exchange, request, wait_until};

/// Begins a request, of which the rest of the body never arrives.
fn hold(addr: SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect_timeout(&addr, LONG).unwrap();
    stream
        .write_all(b"PUT /kv/slow HTTP/1.1\r\nhost: localhost\r\nx-raft-timeout-ms: 60000\r\ncontent-length: 9\r\n\r\n")
        .unwrap();
    stream
}

/// Many clients send their request completely before they read the response.
#[test]
fn a_refusal_reaches_a_client_that_sends_first_and_reads_later() {
    let tokens = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&tokens, "admin 0123456789abcdef\n").unwrap();
    let mut cluster = Cluster::new(1, &["--tokens", &tokens.path().display().to_string()]);
    cluster.start_all();
    let node = &cluster.nodes[0];
    wait_until("the server answers", || node.get("/health").is_ok());
    let body = vec![b'v'; 8 << 20];
    let known = ("authorization", "Bearer 0123456789abcdef");
    let text = ("content-type", "text/plain");
    let long = "v".repeat(1 << 20);
    for (method, target, headers, status) in [
        ("PUT", "/kv/k", &[][..], 401),
        ("PUT", "/kv/k", &[known], 413),
        ("PUT", "/kv/k", &[known, ("x-serial", "1")], 400),
        ("PUT", "/kv/k", &[known, ("host", "two")], 400),
        ("PUT", "/kv/k", &[known, ("origin", "http://other.example")], 403),
        ("POST", "/members", &[known, text], 415),
        ("PUT", "/nothing", &[known], 404),
        ("POST", "/kv/k", &[known], 405),
        // hyper refuses this one before there is a request.
        ("PUT", "/kv/k", &[known, ("long", &long)], 431),
    ] {
        let response = request(node.http, method, target, headers, &body);
        assert_eq!(response.map(|response| response.status).ok(), Some(status), "{method} {target}");
    }
}

#[test]
fn a_client_can_close_its_side_before_it_reads_the_response() {
    let cluster = Cluster::start(1, &[]);
    for (request, status) in [
        ("PUT /kv/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n\r\nv", "204"),
        ("GET /ready HTTP/1.1\r\nhost: localhost\r\n\r\n", "200"),
        ("GET /health HTTP/1.0\r\n\r\n", "200"),
    ] {
        let mut stream = TcpStream::connect(cluster.nodes[0].http).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert_eq!(answer.split(' ').nth(1), Some(status), "{request}: {answer}");
    }
}

/// The server must notice this, although a client may close only its own side.
#[test]
#[cfg(target_os = "linux")]
fn a_client_that_leaves_frees_its_connection() {
    let cluster = Cluster::start(1, &[]);
    let node = &cluster.nodes[0];
    let sockets = || {
        let files = std::fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap().flatten();
        let targets = files.filter_map(|file| std::fs::read_link(file.path()).ok());
        targets.filter(|target| target.to_string_lossy().starts_with("socket:")).count()
    };
    let mut watchers: Vec<TcpStream> = Vec::new();
    for _ in 0..10 {
        let mut watcher = TcpStream::connect(node.http).unwrap();
        watcher.write_all(b"GET /watch HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
        watcher.read_exact(&mut [0; 200]).unwrap();
        watchers.push(watcher);
    }
    let open = sockets();
    drop(watchers);
    wait_until("the connections are closed", || sockets() + 10 <= open);
}

#[test]
fn the_cluster_works_although_clients_hold_all_connections() {
    let mut cluster = Cluster::new(3, &STEADY);
    cluster.nodes.iter_mut().for_each(|node| node.limit_files(300));
    cluster.start_led_by_first();
    let (leader, follower) = (&cluster.nodes[0], &cluster.nodes[1]);
    // The server has 24 slots for clients, and refuses the others.
    let held: Vec<TcpStream> = (0..40).map(|_| hold(leader.http)).collect();
    for target in ["/status", "/health", "/ready", "/metrics", "/members"] {
        assert_eq!(leader.get(target).unwrap().status, 200, "{target}");
    }
    for number in 0..20 {
        assert_eq!(follower.put(&format!("/kv/{number}"), "v").unwrap().status, 204);
    }
    let refused = leader.put("/kv/k", "v").unwrap();
    assert_eq!((refused.status, refused.text().contains("nothing was done")), (503, true), "{refused:?}");
    drop(held);
    wait_until("the slots are free", || leader.put("/kv/k", "v").is_ok_and(|put| put.status == 204));

    // Idle clients make room for others.
    let idle: Vec<TcpStream> = (0..100).map(|_| TcpStream::connect(leader.http).unwrap()).collect();
    assert_eq!(leader.put("/kv/k", "v").unwrap().status, 204);
    drop(idle);
}

#[test]
fn a_server_without_free_files_answers_again_soon() {
    let mut cluster = Cluster::new(1, &[]);
    cluster.nodes[0].limit_files(40);
    cluster.start_all();
    cluster.leader();
    let node = &cluster.nodes[0];
    let idle: Vec<TcpStream> = (0..60).map(|_| TcpStream::connect(node.http).unwrap()).collect();
    for _ in 0..10 {
        assert_eq!(node.get("/status").unwrap().status, 200);
    }
    node.wait_log(&["can't accept a client connection"]);
    drop(idle);
}

#[test]
fn every_response_has_the_headers_that_http_demands() {
    let cluster = Cluster::start(1, &[]);
    let node = &cluster.nodes[0];
    node.put("/kv/k", "v").unwrap();
    for target in ["/kv/k", "/kv/none", "/get?key=k", "/kv", "/status", "/members", "/health"] {
        assert_eq!(node.get(target).unwrap().headers["cache-control"], "no-store", "{target}");
    }
    assert_eq!(node.get("/").unwrap().headers["cache-control"], "no-cache");
    let answer = exchange(node.http, b"GET /kv/k HTTP/1.1\r\nconnection: close\r\n\r\n").unwrap();
    assert!(answer.starts_with(b"HTTP/1.1 400"), "{}", answer.escape_ascii());
    // The server refuses this before it has read the body, so the connection can't be used again.
    let large = b"PUT /kv/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: 99999999\r\n\r\n";
    let answer = String::from_utf8(exchange(node.http, large).unwrap()).unwrap();
    assert!(answer.starts_with("HTTP/1.1 413") && answer.contains("\r\nconnection: close\r\n"), "{answer}");
}

/// Clients hold more connections than the server may have open files.
#[test]
fn idle_clients_do_not_keep_the_other_nodes_out() {
    let mut cluster = Cluster::new(3, &STEADY);
    cluster.nodes.iter_mut().for_each(|node| node.limit_files(300));
    cluster.start_led_by_first();
    let address = cluster.nodes[0].http;
    // Until the system's queue is full, too.
    let connect = |_| TcpStream::connect_timeout(&address, Duration::from_millis(200)).ok();
    let clients: Vec<TcpStream> = (0..400).map_while(connect).collect();
    assert!(clients.len() > 100, "{}", clients.len());
    cluster.nodes[1].kill();
    cluster.nodes[1].start();
    cluster.nodes[1].wait_status("the restarted node is connected", |it| !it["leader"].is_null());
    drop(clients);
    cluster.nodes[0].write("/kv/k", "v");
}
