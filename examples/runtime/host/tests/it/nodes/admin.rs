//! The requests of operators, as a service's own protocol would carry them.

use std::fs::File;

use raft_host::admin::{Request, Response};
use raft_host::health::{Problem, ProblemKind};

use super::*;

/// Sends a request and its result through JSON, and returns the result as text.
async fn ask<M: Machine>(node: &Host<M>, line: &str) -> Result<String, AdminError> {
    let request = serde_json::to_vec(&line.parse::<Request>()?).unwrap();
    let result = soon(node.administer(serde_json::from_slice(&request).unwrap()).into_future()).await;
    let result: Result<Response, _> = serde_json::from_slice(&serde_json::to_vec(&result).unwrap()).unwrap();
    result.map(|response| response.to_string())
}

#[tokio::test]
async fn a_follower_that_does_not_forward_administers_the_cluster() {
    let (site, mut nodes) = cluster::<InMemory>(3).await;
    nodes.push(site.start(4).await);
    let follower = nodes[1].clone().without_forwarding();
    // Its client must go to the leader, and shouldn't wait.
    let refusal = tokio::time::timeout(LIMIT / 2, follower.write("+1")).await.unwrap();
    assert_eq!(refusal, Err(WriteError::NotProposed(raft_host::ProposeError::NotLeader { leader: id(1) })));
    for (line, part) in [
        ("status", "node 2: follower in term "),
        ("health", "healthy"),
        ("cluster-health", "the cluster survives 1 more failure"),
        ("can-stop 3", "node 3 can be stopped"),
        ("ready", "the cluster can lose a node"),
        ("snapshot", "node 2 has a snapshot at entry "),
        ("metrics", "\nraft_healthy 1\n"),
        ("members", &format!("node 1 leads; voter 1 at {}; voter 2 at {};", site.addr(1), site.addr(2))),
    ] {
        until(line, async || ask(&follower, line).await.is_ok_and(|text| text.contains(part))).await;
    }
    let mut health = follower.cluster_health().await;
    health.members[2].problems.push(Problem::new(ProblemKind::Repaired, "check its disk"));
    assert!(Response::ClusterHealth(health).to_string().ends_with("; node 3: check its disk"));
    assert_eq!(ask(&follower, "remove 4").await, Err(AdminError::NotAMember(id(4))));
    let replaced = ask(&follower, &format!("replace 3 4 {}", site.addr(4))).await.unwrap();
    assert!(
        replaced.starts_with("node 4 has replaced node 3") && replaced.ends_with("[1, 2, 4]"),
        "{replaced}"
    );
    assert_eq!(ask(&follower, "remove 4").await.unwrap(), "node 4 is removed; voters: [1, 2]");
    level(&nodes, 2).await;
    assert!(matches!(ask(&follower, "can-stop 1").await, Err(AdminError::NotDone(_))));
    assert_eq!(ask(&follower, "transfer 2").await.unwrap(), "leadership was transferred to node 2");
    stop(nodes).await;
}

#[tokio::test]
async fn only_a_leader_steps_down() {
    let (_site, nodes) = cluster::<InMemory>(2).await;
    level(&nodes, 2).await;
    for (node, leader) in [(&nodes[1], 1), (&nodes[0], 2)] {
        node.step_down(deadline()).await.unwrap();
        assert_eq!(nodes[0].view().leader, Some(id(leader)));
    }
    stop(nodes).await;
}

#[tokio::test]
async fn requests_cover_backups_groups_and_upgrades() {
    let site = Site::new(1).await;
    let node = site.run::<InMemory>().await.remove(0);
    let group = node.group(GroupId(7), [id(1)], InMemory::at(&site.places[3])).await.unwrap();
    group.write("+1").await.unwrap();
    until("the group is listed", async || ask(&node, "groups").await.unwrap() == "groups: [0, 7]").await;

    let [named, streamed] = ["a backup", "stream"].map(|name| site.dir.path().join(name));
    let verify = |path| raft_host::backup::verify(File::open(path).unwrap(), |_| ()).unwrap().to_string();
    assert_eq!(ask(&node, &format!("backup {}", named.display())).await.unwrap(), verify(&named));
    let stream = node.administer("stale-backup".parse().unwrap()).output(File::create(&streamed).unwrap());
    assert_eq!(stream.await.unwrap().to_string(), verify(&streamed));
    assert!(matches!(ask(&node, "backup").await, Err(AdminError::Refused(_))));

    ask(&node, "delete-group 7").await.unwrap();
    assert_eq!(ask(&node, "groups").await.unwrap(), "groups: [0]");
    for (line, is_held) in [("hold-upgrade", true), ("confirm-upgrade", false)] {
        ask(&node, line).await.unwrap();
        until(line, async || node.inspect().await.is_some_and(|it| it.is_upgrade_held == is_held)).await;
    }
    stop([node]).await;
}
