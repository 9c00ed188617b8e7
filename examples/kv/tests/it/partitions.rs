//! Checks that network failures cause no wrong answers, and that the cluster recovers from them.

use crate::harness::{Cluster, Node, request, wait_for, wait_until};

#[test]
fn an_isolated_leader_acknowledges_no_writes_and_serves_no_stale_reads() {
    let mut cluster = Cluster::start_proxied(3, &[]);
    let before = cluster.nodes[0].write("/kv/k", "before");
    cluster.wait_applied(before);
    let old = wait_for("a node is isolated while it leads", || {
        cluster.network.mend();
        let old = cluster.leader();
        cluster.network.isolate(cluster.nodes[old].id);
        (cluster.nodes[old].role()? == "leader").then_some(old)
    });
    let old_addr = cluster.nodes[old].http;
    let lost = std::thread::spawn(move || {
        request(old_addr, "PUT", "/kv/k", &[("x-raft-timeout-ms", "1000")], b"lost").unwrap()
    });
    wait_until("the others elect a leader", || {
        (0..3).any(|place| place != old && cluster.nodes[place].role().as_deref() == Some("leader"))
    });
    let new = cluster.leader();
    assert_ne!(new, old);
    cluster.nodes[new].write("/kv/k", "after");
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
    let last = cluster.nodes[new].write("/kv/last", "v");
    cluster.wait_applied(last);
    for node in &cluster.nodes {
        assert_eq!(node.get("/kv/k?consistency=stale").unwrap().text(), "after");
    }
}

fn term(node: &Node) -> u64 {
    wait_for("the node responds", || node.status()?["term"].as_u64())
}

/// Checks that the leader keeps its term during a scenario, which gets the cluster, the leader's position and
/// the factor by which the clocks are slowed.
///
/// A busy machine causes elections too, so the scenario is repeated with slower clocks after an election. A
/// bug causes one at any pace.
fn keeps_its_leader(flags: &[&str], scenario: impl Fn(&mut Cluster, usize, u64)) {
    let is_kept = [1, 3, 9].into_iter().any(|slower| {
        let tick = (80 * slower).to_string();
        let pace = ["--tick-ms", &tick, "--election-ticks", "5"];
        let mut cluster = Cluster::start_proxied(3, &[flags, &pace].concat());
        let leader = cluster.leader();
        let before = term(&cluster.nodes[leader]);
        scenario(&mut cluster, leader, slower);
        cluster.nodes[leader].role().as_deref() == Some("leader") && term(&cluster.nodes[leader]) == before
    });
    assert!(is_kept, "the leader was deposed at every pace");
}

#[test]
fn an_isolated_follower_does_not_depose_the_leader() {
    keeps_its_leader(&[], |cluster, leader, _| {
        let follower = &cluster.nodes[(leader + 1) % 3];
        let campaigns = || follower.log().iter().filter(|line| line["role"] == "pre-candidate").count();
        let wait_campaigns = |more| {
            let before = campaigns();
            wait_until("the follower campaigns", || campaigns() >= before + more);
        };
        cluster.network.isolate(follower.id);
        // By then, no message of a later term is in flight to it.
        wait_campaigns(1);
        let before = term(follower);
        wait_campaigns(2);
        cluster.nodes[leader].write("/kv/k", "v");
        assert_eq!(term(follower), before, "with PreVote, the follower's term must not grow");
        cluster.network.mend();
        let last = cluster.nodes[leader].write("/kv/last", "v");
        cluster.wait_applied(last);
    });
}

/// It takes several election timeouts to send this value, and heartbeats don't wait for it.
#[test]
fn a_large_value_does_not_unseat_the_leader_on_a_slow_network() {
    keeps_its_leader(&["--max-body", "4194304"], |cluster, leader, slower| {
        let leader = &cluster.nodes[leader];
        let before = term(leader);
        cluster.network.slow_down((1 << 20) / slower);
        let value = vec![b'v'; 4 << 20];
        let patient = [("x-raft-timeout-ms", "50000")];
        let written = request(leader.http, "PUT", "/kv/large", &patient, &value).unwrap();
        let is_deposed = || leader.role().as_deref() != Some("leader") || term(leader) != before;
        assert!(written.status == 204 || is_deposed(), "{written:?}");
    });
}
