//! Checks that network failures cause no wrong answers, and that the cluster recovers from them.

use crate::harness::{Cluster, request, wait_until};

#[test]
fn an_isolated_leader_acknowledges_no_writes_and_serves_no_stale_reads() {
    let mut cluster = Cluster::start_proxied(3, &[]);
    let old = cluster.leader();
    let (old_id, old_addr) = (cluster.nodes[old].id, cluster.nodes[old].http);
    assert_eq!(cluster.nodes[old].put("/kv/k", "before").unwrap().status, 204);
    cluster.network.isolate(old_id);
    let lost = std::thread::spawn(move || {
        request(old_addr, "PUT", "/kv/k", &[("x-raft-timeout-ms", "1000")], b"lost").unwrap()
    });
    wait_until("the others elect a leader", || {
        (0..3).any(|place| place != old && cluster.nodes[place].role().as_deref() == Some("leader"))
    });
    let new = cluster.leader();
    assert_ne!(new, old);
    assert_eq!(cluster.nodes[new].put("/kv/k", "after").unwrap().status, 204);
    // The old leader may have appended the write, but must not acknowledge it.
    let lost = lost.join().unwrap();
    assert!(matches!(lost.status, 503 | 504), "{lost:?}");
    let timeout = [("x-raft-timeout-ms", "500")];
    for consistency in ["linearizable", "lease"] {
        let target = format!("/kv/k?consistency={consistency}");
        let read = request(old_addr, "GET", &target, &timeout, b"").unwrap();
        assert!(read.status == 503 || read.text() == "after", "{consistency}: {read:?}");
    }
    let stale = cluster.nodes[old].get("/kv/k?consistency=stale").unwrap();
    assert_eq!(stale.text(), "before", "a stale read returns the old value");

    cluster.network.mend();
    let last = cluster.nodes[new].put("/kv/last", "v").unwrap().number("x-raft-index");
    cluster.wait_applied(last);
    for node in &cluster.nodes {
        assert_eq!(node.get("/kv/k?consistency=stale").unwrap().text(), "after");
    }
}

#[test]
fn an_isolated_follower_does_not_depose_the_leader() {
    let mut cluster = Cluster::start_proxied(3, &[]);
    let leader = cluster.leader();
    let follower = cluster.followers()[0];
    let term =
        |cluster: &Cluster, place: usize| cluster.nodes[place].status().unwrap()["term"].as_u64().unwrap();
    let before = term(&cluster, leader);
    cluster.network.isolate(cluster.nodes[follower].id);
    wait_until("the follower campaigns", || {
        let campaigns = cluster.nodes[follower].log();
        campaigns.iter().filter(|line| line["role"] == "pre-candidate").count() >= 3
    });
    assert_eq!(cluster.nodes[leader].put("/kv/k", "v").unwrap().status, 204);
    assert_eq!(term(&cluster, follower), before, "with PreVote, the follower's term must not grow");
    cluster.network.mend();
    let last = cluster.nodes[leader].put("/kv/last", "v").unwrap().number("x-raft-index");
    cluster.wait_applied(last);
    assert_eq!(cluster.nodes[leader].role().unwrap(), "leader");
    assert_eq!(term(&cluster, leader), before);
}

/// It takes several election timeouts to send this value, and heartbeats don't wait for it.
#[test]
fn a_large_value_does_not_unseat_the_leader_on_a_slow_network() {
    let mut cluster = Cluster::start_proxied(3, &["--max-body", "4194304"]);
    let leader = cluster.leader();
    let term = cluster.nodes[leader].status().unwrap()["term"].clone();
    cluster.network.slow_down(1 << 20);
    let value = vec![b'v'; 4 << 20];
    let patient = [("x-raft-timeout-ms", "50000")];
    let written = request(cluster.nodes[leader].http, "PUT", "/kv/large", &patient, &value).unwrap();
    assert_eq!(written.status, 204, "{written:?}");
    assert_eq!(cluster.nodes[leader].status().unwrap()["term"], term);
}
