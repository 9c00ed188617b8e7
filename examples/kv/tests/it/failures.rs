//! Checks that acknowledged writes survive crashes, suspended processes and lost majorities, and that clients
//! never get a wrong answer.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crate::harness::{Cluster, LONG, request, wait_for, wait_until};

/// Writes one key after another until `stop` is set, and tries another node after each failure. Returns the
/// number of acknowledged writes.
fn client(
    number: usize,
    addrs: Vec<SocketAddr>,
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
) -> usize {
    let mut count = 0;
    let mut node = number;
    while !stop.load(Ordering::Relaxed) {
        let target = format!("/kv/client-{number}/{count}");
        let value = format!("value {count} of client {number}");
        let timeout = [("x-raft-timeout-ms", "1000")];
        match request(addrs[node % addrs.len()], "PUT", &target, &timeout, value.as_bytes()) {
            Ok(response) if response.status == 204 => {
                count += 1;
                acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            // The write failed, its outcome is unknown, or the node is down. Try the same key on another
            // node.
            Ok(_) | Err(_) => node += 1,
        }
    }
    count
}

#[test]
fn acknowledged_writes_survive_a_killed_leader_and_a_killed_cluster() {
    let mut cluster = Cluster::start(3, &["--snapshot-every", "150"]);
    let addrs: Vec<SocketAddr> = cluster.nodes.iter().map(|node| node.http).collect();
    let stop = Arc::new(AtomicBool::new(false));
    let acknowledged = Arc::new(AtomicUsize::new(0));
    let clients: Vec<_> = (0..5)
        .map(|number| {
            let (addrs, stop, acknowledged) = (addrs.clone(), stop.clone(), acknowledged.clone());
            std::thread::spawn(move || client(number, addrs, stop, acknowledged))
        })
        .collect();
    let more = |what: &str, count: usize| {
        let before = acknowledged.load(Ordering::Relaxed);
        wait_until(what, || acknowledged.load(Ordering::Relaxed) >= before + count);
    };
    more("writes before the leader is killed", 200);
    let leader = cluster.leader();
    cluster.nodes[leader].kill();
    more("writes through the next leader", 100);
    cluster.nodes[leader].start();
    more("writes after the old leader has returned", 100);
    // Kill all nodes at once.
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    stop.store(true, Ordering::Relaxed);
    let counts: Vec<usize> = clients.into_iter().map(|client| client.join().unwrap()).collect();
    assert!(counts.iter().sum::<usize>() >= 400);

    cluster.start_all();
    cluster.leader();
    for (number, count) in counts.iter().enumerate() {
        let node = &cluster.nodes[number % 3];
        for serial in 0..*count {
            let read = node.get(&format!("/kv/client-{number}/{serial}")).unwrap();
            assert_eq!(read.status, 200, "acknowledged write {serial} of client {number} is lost");
            assert_eq!(read.text(), format!("value {serial} of client {number}"));
        }
    }
}

#[test]
fn all_data_survives_a_clean_shutdown() {
    let mut cluster = Cluster::start(3, &[]);
    for number in 0..20 {
        assert_eq!(
            cluster.nodes[number % 3].put(&format!("/kv/{number}"), [number as u8]).unwrap().status,
            204
        );
    }
    for node in &mut cluster.nodes {
        assert!(node.stop().success());
    }
    cluster.start_all();
    cluster.leader();
    for number in 0..20 {
        assert_eq!(cluster.nodes[number % 3].get(&format!("/kv/{number}")).unwrap().body, [number as u8]);
    }
}

#[test]
fn a_retried_write_is_applied_once_across_leaders_and_restarts() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    let followers = cluster.followers();
    let attempt = |addr: SocketAddr, timeout: &str| {
        let headers = [("x-client-id", "me"), ("x-serial", "1"), ("x-raft-timeout-ms", timeout)];
        request(addr, "PUT", "/kv/k?expect-absent", &headers, b"mine")
    };
    // The leader appends the write but can't commit it.
    for place in &followers {
        cluster.nodes[*place].pause();
    }
    let unknown = attempt(cluster.nodes[leader].http, "300").unwrap();
    assert_eq!((unknown.status, unknown.json()["outcome"].as_str()), (504, Some("unknown")));
    cluster.nodes[leader].kill();
    for place in &followers {
        cluster.nodes[*place].resume();
    }
    // The first attempt may have reached a follower and be committed now. If the retry were applied too, its
    // condition would fail.
    let retry = attempt(cluster.nodes[followers[0]].http, "30000").unwrap();
    assert_eq!(retry.status, 204, "{}", retry.text());
    assert_eq!(cluster.nodes[followers[1]].put("/kv/k", "another's").unwrap().status, 204);
    cluster.nodes[leader].start();
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    cluster.start_all();
    cluster.leader();
    assert_eq!(attempt(cluster.nodes[leader].http, "30000").unwrap().status, 204);
    assert_eq!(cluster.nodes[leader].get("/kv/k").unwrap().text(), "another's");
}

#[test]
fn a_suspended_follower_does_not_block_writes() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    let followers = cluster.followers();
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
    assert_eq!(cluster.nodes[old].put("/kv/k", "old").unwrap().status, 204);
    cluster.nodes[old].pause();
    let new = cluster.leader();
    assert_ne!(new, old);
    assert_eq!(cluster.nodes[new].put("/kv/k", "new").unwrap().status, 204);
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
    let old = cluster.leader();
    let other = cluster.followers()[0];
    assert_eq!(cluster.nodes[other].put("/kv/k", "v").unwrap().status, 204);
    cluster.nodes[old].pause();
    // The follower forwards both requests to the suspended leader first, and then to its successor.
    let addr = cluster.nodes[other].http;
    let read = std::thread::spawn(move || {
        request(addr, "GET", "/kv/k?consistency=lease", &[("x-raft-timeout-ms", "50000")], b"").unwrap()
    });
    let headers = [("x-client-id", "me"), ("x-serial", "1"), ("x-raft-timeout-ms", "50000")];
    let started = Instant::now();
    assert_eq!(request(addr, "PUT", "/kv/once?expect-absent", &headers, b"v").unwrap().status, 204);
    let read = read.join().unwrap();
    assert_eq!((read.status, read.text()), (200, "v"));
    assert!(started.elapsed() < Duration::from_secs(40), "it took {:?}", started.elapsed());
}

#[test]
fn without_a_majority_nothing_is_acknowledged() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    let followers = cluster.followers();
    assert_eq!(cluster.nodes[leader].put("/kv/before", "v").unwrap().status, 204);
    for place in &followers {
        cluster.nodes[*place].kill();
    }
    let timeout = [("x-raft-timeout-ms", "400")];
    let addr = cluster.nodes[leader].http;
    let write = request(addr, "PUT", "/kv/during", &timeout, b"v").unwrap();
    // If the node still led, it has appended the write, and the outcome is unknown. If it had stepped down,
    // it has rejected the write.
    let outcome = write.json()["outcome"].as_str().unwrap().to_string();
    assert!(matches!((write.status, outcome.as_str()), (504, "unknown") | (503, "none")), "{write:?}");
    // It steps down soon, and then rejects requests.
    wait_until("the leader steps down", || cluster.nodes[leader].role().is_some_and(|role| role != "leader"));
    let write = request(addr, "PUT", "/kv/later", &timeout, b"v").unwrap();
    assert_eq!((write.status, write.json()["outcome"].as_str()), (503, Some("none")));
    assert_eq!(request(addr, "GET", "/kv/before", &timeout, b"").unwrap().status, 503);
    assert_eq!(request(addr, "GET", "/kv/before?consistency=lease", &timeout, b"").unwrap().status, 503);
    assert_eq!(cluster.nodes[leader].get("/kv/before?consistency=stale").unwrap().text(), "v");
    assert_eq!(cluster.nodes[leader].get("/health").unwrap().status, 503);

    cluster.nodes[followers[0]].start();
    cluster.leader();
    assert_eq!(cluster.nodes[leader].get("/kv/before").unwrap().text(), "v");
    assert_eq!(
        cluster.nodes[leader].get("/kv/later").unwrap().status,
        404,
        "a rejected write must have no effect"
    );
}

#[test]
fn a_server_shuts_down_even_if_a_request_is_pending() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    let followers = cluster.followers();
    for place in &followers {
        cluster.nodes[*place].pause();
    }
    let addr = cluster.nodes[leader].http;
    let pending =
        std::thread::spawn(move || request(addr, "PUT", "/kv/k", &[("x-raft-timeout-ms", "60000")], b"v"));
    wait_until("the write waits", || {
        cluster.nodes[leader].status().is_some_and(|status| status["waiting_writes"].as_u64() >= Some(1))
    });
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

#[test]
fn the_logs_show_every_step_of_a_write() {
    let mut cluster = Cluster::start(3, &["--log-level", "debug"]);
    let leader = cluster.leader();
    let write = cluster.nodes[leader].put("/kv/k", "v").unwrap();
    let index = write.number("x-raft-index");
    cluster.wait_applied(index);
    let followers = cluster.followers();
    let has = |place: usize, msg: &str, key: &str, at_least: u64| {
        cluster.nodes[place]
            .log()
            .iter()
            .any(|line| line["msg"] == msg && line[key].as_u64() >= Some(at_least))
    };
    for (msg, key) in [
        ("write received", "write"),
        ("write appended", "index"),
        ("entries sent", "last"),
        ("entries durable", "last"),
        ("peer acknowledged", "match"),
        ("commit index advanced", "commit"),
        ("entry applied", "index"),
        ("write answered", "index"),
        ("commit index sent", "commit"),
        ("reply sent", "write"),
    ] {
        let least = if key == "write" { 1 } else { index };
        wait_for(msg, || has(leader, msg, key, least).then_some(()));
    }
    for place in followers {
        for (msg, key) in [
            ("entries received", "last"),
            ("entries durable", "last"),
            ("commit index received", "commit"),
            ("commit index advanced", "commit"),
            ("entry applied", "index"),
        ] {
            wait_for(msg, || has(place, msg, key, index).then_some(()));
        }
    }
}
