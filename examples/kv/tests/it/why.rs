//! Checks that `GET /status` explains why a node waits.

use serde_json::Value;

use crate::harness::{Cluster, request, wait_for, wait_until};

/// Returns the leader's progress of a peer.
fn progress(status: &Value, id: u64) -> &Value {
    let peers = status["progress"].as_array().unwrap();
    peers.iter().find(|peer| peer["id"] == id).expect("a peer of the leader")
}

#[test]
fn a_leader_explains_why_it_pauses_replication() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    let gone = cluster.followers()[0];
    let id = cluster.nodes[gone].id;
    cluster.nodes[gone].kill();
    cluster.nodes[leader].put("/kv/k", "v").unwrap();
    let why = wait_for("replication is paused", || {
        let status = cluster.nodes[leader].status()?;
        Some(progress(&status, id)["why_paused"].as_str()?.to_string())
    });
    assert!(why.starts_with("the probe at index "), "{why}");
    cluster.nodes[gone].start();
    wait_until("replication continues", || {
        cluster.nodes[leader].status().is_some_and(|status| {
            let peer = progress(&status, id);
            peer["why_paused"].is_null() && peer["state"] == "replicate"
        })
    });
}

#[test]
fn a_leader_without_a_majority_names_the_missing_nodes() {
    // The leader steps down within an election timeout, so this needs a long one.
    let mut cluster = Cluster::start_proxied(3, &["--election-ticks", "50"]);
    let timeout = [("x-raft-timeout-ms", "20000")];
    wait_until("a leader waits for both followers", || {
        let leader = cluster.leader();
        let (id, addr) = (cluster.nodes[leader].id, cluster.nodes[leader].http);
        let others: Vec<u64> = (1..=3).filter(|other| *other != id).collect();
        let why_not_committed = format!("durable on [{id}], not confirmed by {others:?}");
        let why_read_waits = format!("heartbeats answered by [{id}], not yet by {others:?}");
        cluster.network.isolate(id);
        let ask = |method, body: &'static [u8]| {
            std::thread::spawn(move || request(addr, method, "/kv/k", &timeout, body).unwrap())
        };
        let requests = [ask("PUT", b"v"), ask("GET", b"")];
        let seen = loop {
            let status = cluster.nodes[leader].status().unwrap();
            if status["why_not_committed"] == why_not_committed && status["why_read_waits"] == why_read_waits
            {
                assert!(status["why_not_leader"].is_null());
                break true;
            }
            // On a busy machine the leader may have stepped down already. Try again.
            if status["role"] != "leader" {
                eprintln!("the leader stepped down too early: {status}");
                break false;
            }
        };
        cluster.network.mend();
        for request in requests {
            request.join().unwrap();
        }
        seen
    });

    let leader = cluster.leader();
    wait_until("all requests are completed", || {
        cluster.nodes[leader].status().is_some_and(|status| {
            ["why_not_committed", "why_read_waits"].iter().all(|why| status[why].is_null())
        })
    });
}

#[test]
fn a_candidate_names_the_missing_votes() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    let follower = cluster.followers()[0];
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    cluster.nodes[follower].start();
    let id = cluster.nodes[follower].id;
    let others: Vec<u64> = (1..=3).filter(|other| *other != id).collect();
    let why = format!(
        "this node is asking for pre-votes: granted by [{id}], refused by [], no answer from {others:?}"
    );
    wait_until("the node reports missing votes", || {
        cluster.nodes[follower].status().is_some_and(|status| status["why_not_leader"] == why)
    });
    cluster.nodes[leader].start();
    cluster.leader();
}
