//! Nodes refuse each other if a data directory isn't the expected one.

use super::{connection_error, post};
use crate::harness::{Cluster, Node, wait_for, wait_until};

/// The operator used `serve` without `--join`, so node 4 has begun a cluster of its own.
#[test]
fn a_node_with_the_data_of_another_cluster_is_refused() {
    let mut cluster = Cluster::start(3, &[]);
    let mut other = Cluster::new(4, &[]);
    let addr = other.nodes[3].raft;
    other.nodes[3].set_argument("--cluster", format!("4/{addr}"));
    other.nodes[3].wipe();
    other.nodes[3].use_serve();
    other.nodes[3].start();
    wait_until("node 4 leads its own cluster", || {
        other.nodes[3].put("/kv/own", "v").is_ok_and(|response| response.status == 204)
    });
    let leader = cluster.leader();
    let body = serde_json::json!({ "id": 4, "raft_addr": addr.to_string(), "role": "learner" });
    assert_eq!(post(&cluster.nodes[leader], "/members", &body).status, 200);
    let refused = wait_for("node 4 is refused", || {
        connection_error(&cluster.nodes[leader], 4).filter(|error| error.contains("different clusters"))
    });
    let own = cluster.nodes[leader].id;
    assert!(refused.contains("node 4 ") && refused.contains(&format!("node {own} ")), "{refused}");
    assert!(!refused.contains("delete"), "it may have the only copy: {refused}");
    assert_eq!(other.nodes[3].get("/kv/own").unwrap().text(), "v");
}

/// An operator copied the data directory to make a new node, and forgot to change the id.
#[test]
fn a_node_that_runs_twice_is_refused() {
    let mut cluster = Cluster::start(3, &[]);
    let (leader, original) = (cluster.leader(), cluster.followers()[0]);
    let last = cluster.nodes[leader].put("/kv/k", "v").unwrap().number("x-raft-index");
    cluster.wait_applied(last);
    cluster.nodes[original].stop();
    let mut copy = Cluster::new(3, &[]);
    copy.nodes[original].wipe();
    std::fs::create_dir_all(&copy.nodes[original].dir).unwrap();
    for file in std::fs::read_dir(&cluster.nodes[original].dir).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), copy.nodes[original].dir.join(file.file_name())).unwrap();
    }
    let members: Vec<String> = cluster.nodes.iter().map(|node| node.member()).collect();
    copy.nodes[original].set_argument("--cluster", members.join(","));
    cluster.nodes[original].start();
    wait_until("the original is back", || {
        cluster.nodes[original].get("/kv/k").is_ok_and(|got| got.status == 200)
    });
    copy.nodes[original].start();
    wait_until("one of them is refused", || {
        [&cluster.nodes[original], &copy.nodes[original]].into_iter().any(|node| {
            connection_error(node, cluster.nodes[leader].id).is_some_and(|error| error.contains("runs twice"))
        })
    });
    assert_eq!(cluster.nodes[leader].put("/kv/k", "w").unwrap().status, 204);
}

/// The operator copied a node's settings to another machine, and forgot to change the id.
#[test]
fn a_second_machine_is_added_under_an_id_only_in_place_of_the_first() {
    let mut cluster = Cluster::start(3, &["--election-ticks", "25"]);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    let last = cluster.nodes[leader].write("/kv/k", "v");
    cluster.wait_applied(last);
    let add = |by: &Node, id: u64, addr: &str| {
        post(
            by,
            "/members?if-reachable",
            &serde_json::json!({ "id": id, "raft_addr": addr, "role": "voter" }),
        )
    };
    let mut others = Cluster::new(3, &["--election-ticks", "25"]);
    others.nodes.iter().for_each(Node::wipe);
    for place in [leader, follower] {
        let (second, first) = (&mut others.nodes[place], &cluster.nodes[place]);
        let addr = second.raft.to_string();
        let refused = add(&cluster.nodes[leader], first.id, &addr);
        assert!(refused.status == 409 && refused.text().contains("doesn't respond there"), "{refused:?}");

        let known = cluster
            .nodes
            .iter()
            .map(|node| (node.id, if node.id == first.id { second.raft } else { node.raft }));
        let members: Vec<String> = known.map(|(id, addr)| format!("{id}/{addr}")).collect();
        second.set_argument("--cluster", members.join(","));
        second.start();
        wait_until("the second machine runs", || second.status().is_some());
        let refused = add(&cluster.nodes[leader], first.id, &addr);
        assert!(refused.status == 409 && refused.text().contains("an id of its own"), "{refused:?}");
        second.kill();

        // This is another spelling of the member's own address.
        let alias = format!("{}:0{}", first.raft.ip(), first.raft.port());
        assert_eq!(add(&cluster.nodes[leader], first.id, &alias).status, 200);
    }

    cluster.nodes[follower].kill();
    let second = &mut others.nodes[follower];
    second.start();
    wait_until("the machine takes the place of the lost one", || {
        add(&cluster.nodes[leader], second.id, &second.raft.to_string()).status == 200
    });
    wait_until("it has the data", || {
        second.get("/kv/k?consistency=stale").is_ok_and(|got| got.status == 200)
    });
}
