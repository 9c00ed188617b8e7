//! The snapshots of the store, with `--snapshot-every` and `--verify-rate`.

use crate::harness::{Cluster, Node, program, request, wait_until};
use crate::output::Run;

/// One bit of the leader's snapshot file has flipped on disk.
#[test]
fn a_damaged_snapshot_is_replaced_by_a_new_one() {
    let mut cluster =
        Cluster::start(3, &["--snapshot-every", "50", "--verify-rate", "0", "--election-ticks", "30"]);
    let [leader, behind, _] = cluster.roles();
    cluster.nodes[behind].kill();
    let once = |node: &Node| {
        let headers = [("x-client-id", "me"), ("x-serial", "1"), ("x-since", "0")];
        request(node.http, "PUT", "/kv/once?expect-absent", &headers, b"v").unwrap().status
    };
    assert_eq!(once(&cluster.nodes[leader]), 204);
    for number in 0..120 {
        cluster.nodes[leader].write(&format!("/kv/{number}"), "v");
    }
    cluster.nodes[leader].compact_beyond(50);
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
    assert_eq!(once(&cluster.nodes[behind]), 204, "the retry gets the first outcome");
    let total = |status: &serde_json::Value, name: &str| -> u64 {
        status["peers"].as_array().unwrap().iter().map(|peer| peer[name].as_u64().unwrap()).sum()
    };
    let status =
        cluster.nodes[leader].wait_status("the transfer counts", |it| total(it, "snapshots_sent") > 0);
    assert!((1..=3).contains(&total(&status, "snapshots_failed")) && status["sessions"] == 1, "{status}");
}

#[test]
fn the_command_frees_the_space_of_deleted_keys_on_each_node() {
    let mut cluster = Cluster::start(2, &[]);
    let leader = cluster.leader();
    let node = &cluster.nodes[leader];
    // This is more than the first file of the log takes.
    for _ in 0..20 {
        node.write("/kv/large", "v".repeat(1_000_000));
    }
    assert!(node.dir.join("log-1").exists());
    assert_eq!(request(node.http, "DELETE", "/kv/large", &[], b"").unwrap().status, 204);
    let urls: Vec<_> = cluster.nodes.iter().map(|node| format!("http://{}", node.http)).collect();
    let printed = program().args(["snapshot", "--url", &urls.join(",")]).run().text();
    for (id, node) in (1..).zip(&cluster.nodes) {
        assert!(printed.contains(&format!("node {id} has a snapshot at entry")), "{printed}");
        assert!(!node.dir.join("log-1").exists());
    }
}
