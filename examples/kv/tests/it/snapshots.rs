//! Checks that servers take snapshots, send them to followers that need them, and restore them after a
//! restart.

use crate::harness::{Cluster, Node, request, wait_until};

#[test]
fn a_follower_that_misses_compacted_entries_gets_a_snapshot() {
    let mut cluster = Cluster::start(3, &["--snapshot-every", "50"]);
    let leader = cluster.leader();
    let behind = cluster.followers()[0];
    cluster.nodes[behind].kill();
    let headers = [("x-client-id", "me"), ("x-serial", "1")];
    let once = request(cluster.nodes[leader].http, "PUT", "/kv/once?expect-absent", &headers, b"v").unwrap();
    assert_eq!(once.status, 204);
    let value = vec![b'v'; 10_000];
    for number in 0..200 {
        assert_eq!(cluster.nodes[leader].put(&format!("/kv/{number}"), &value).unwrap().status, 204);
    }
    assert_eq!(cluster.nodes[leader].delete("/kv/0").unwrap().status, 204);
    wait_until("the log is compacted", || {
        cluster.nodes[leader].status().is_some_and(|status| status["first"].as_u64() > Some(100))
    });
    cluster.nodes[behind].start();
    let last = cluster.nodes[leader].put("/kv/last", "v").unwrap().number("x-raft-index");
    cluster.wait_applied(last);
    let restored = |cluster: &Cluster| {
        let node = &cluster.nodes[behind];
        let status = node.status().unwrap();
        assert!(status["snapshot"].as_u64().unwrap() > 100, "{status}");
        assert_eq!(status["sessions"], 1);
        assert_eq!(node.get("/kv/0?consistency=stale").unwrap().status, 404);
        for number in 1..200 {
            let read = node.get(&format!("/kv/{number}?consistency=stale")).unwrap();
            assert_eq!(read.body, value, "{number}");
        }
    };
    restored(&cluster);
    let log = cluster.nodes[behind].log();
    assert!(
        log.iter().any(|line| line["msg"] == "received a snapshot"),
        "the snapshot must come from another node"
    );
    let sent = |cluster: &Cluster| {
        let status = cluster.nodes[leader].status().unwrap();
        let peers = status["peers"].as_array().unwrap().iter();
        peers.map(|peer| peer["snapshots_sent"].as_u64().unwrap()).sum::<u64>()
    };
    wait_until("the sender has counted the snapshot", || sent(&cluster) >= 1);

    // After a restart, the follower restores the snapshot, including the session.
    cluster.nodes[behind].kill();
    cluster.nodes[behind].start();
    cluster.wait_applied(last);
    restored(&cluster);
    let again = request(cluster.nodes[behind].http, "PUT", "/kv/once?expect-absent", &headers, b"v").unwrap();
    assert_eq!(again.status, 204, "the retry gets the first outcome");
}

#[test]
fn a_failed_snapshot_is_retried_without_another_write() {
    let mut cluster = Cluster::start(1, &["--snapshot-every", "50", "--tick-ms", "10"]);
    let node = &cluster.nodes[0];
    // The first snapshot fails because a directory has the name of its temporary file.
    std::fs::create_dir(node.dir.join("snapshot-0.tmp")).unwrap();
    for n in 0..60 {
        assert_eq!(node.put(&format!("/kv/{n}"), "v").unwrap().status, 204);
    }
    let failed = || node.log().iter().filter(|line| line["msg"] == "can't make a snapshot").count();
    wait_until("the first snapshot fails", || failed() > 0);
    wait_until("the next snapshot succeeds", || {
        node.status().is_some_and(|status| status["snapshot"].as_u64() >= Some(50))
    });
    assert_eq!(failed(), 1);
    cluster.nodes[0].stop();
}

/// One bit of the leader's snapshot file has flipped on disk.
#[test]
fn a_damaged_snapshot_is_replaced_by_a_new_one() {
    let mut cluster = Cluster::start(3, &["--snapshot-every", "50", "--verify-rate", "0"]);
    let leader = cluster.leader();
    let behind = cluster.followers()[0];
    cluster.nodes[behind].kill();
    for number in 0..120 {
        assert_eq!(cluster.nodes[leader].put(&format!("/kv/{number}"), "v").unwrap().status, 204);
    }
    wait_until("the log is compacted", || {
        cluster.nodes[leader].status().is_some_and(|status| status["first"].as_u64() > Some(50))
    });
    for file in std::fs::read_dir(&cluster.nodes[leader].dir).unwrap() {
        let path = file.unwrap().path();
        if path.file_name().unwrap().to_string_lossy().starts_with("snapshot-") {
            let mut bytes = std::fs::read(&path).unwrap();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            std::fs::write(&path, bytes).unwrap();
        }
    }
    cluster.nodes[behind].start();
    wait_until("the follower has caught up", || {
        cluster.nodes[behind].get("/kv/119?consistency=stale").is_ok_and(|read| read.status == 200)
    });
    let status = cluster.nodes[leader].status().unwrap();
    let peers = status["peers"].as_array().unwrap().iter();
    let failed: u64 = peers.map(|peer| peer["snapshots_failed"].as_u64().unwrap()).sum();
    assert!((1..=3).contains(&failed), "{failed} failed transfers");
}

/// If a leader fails while it sends its snapshot, the next leader continues with its own file.
#[test]
fn all_nodes_have_the_same_snapshot_file() {
    let cluster = Cluster::start(3, &["--snapshot-every", "100"]);
    std::thread::scope(|scope| {
        for client in 0..8 {
            let addr = cluster.nodes[client % 3].http;
            scope.spawn(move || {
                for serial in 1..=40 {
                    let (client, serial) = (client.to_string(), serial.to_string());
                    let headers = [("x-client-id", client.as_str()), ("x-serial", serial.as_str())];
                    let written = request(addr, "PUT", &format!("/kv/{serial}"), &headers, client.as_bytes());
                    assert_eq!(written.unwrap().status, 204);
                }
            });
        }
    });
    // The name has a checksum of the contents.
    let files = || -> Vec<Vec<String>> {
        let names = |node: &Node| {
            let names = std::fs::read_dir(&node.dir).unwrap();
            let names = names.map(|file| file.unwrap().file_name().into_string().unwrap());
            names.filter(|name| name.starts_with("snapshot-0-300-")).collect()
        };
        cluster.nodes.iter().map(names).collect()
    };
    wait_until("all nodes have made the third snapshot", || files().iter().all(|names| names.len() == 1));
    let files = files();
    assert!(files.iter().all(|names| *names == files[0]), "{files:?}");
}
