//! The health of nodes and of their cluster.

use std::pin::pin;

use raft_host::health::ProblemKind;

use super::*;

#[tokio::test]
async fn a_cluster_is_not_ready_while_the_machines_of_its_followers_hang() {
    let (site, nodes) = cluster::<InMemory>(3).await;
    let hang = |hangs| site.places[1..].iter().for_each(|place| place.applying.set_closed(hangs));
    hang(true);
    nodes[0].write("+1").await.unwrap();
    let lags = async || nodes[1].cluster_health().await.members.iter().map(|it| it.lag).collect::<Vec<_>>();
    until("the lag", async || lags().await == [0, 1, 1].map(Some)).await;
    {
        let mut ready = pin!(nodes[0].ready());
        assert!(tokio::time::timeout(Duration::from_millis(500), &mut ready).await.is_err());
        hang(false);
        soon(ready).await.unwrap();
    }
    stop(nodes).await;
}

#[tokio::test]
async fn a_stuck_machine_shows_in_the_health_and_in_the_metrics() {
    let site = Site::new(1).await;
    let node = site.run::<Durable>().await.remove(0);
    let has_metric = async |line: &str| {
        let (mut text, all) = (String::new(), node.metrics().await.unwrap_or_default());
        raft_host::prometheus_client::encoding::prometheus_text::encode(&mut text, &all).unwrap();
        text.lines().any(|found| found == line)
    };
    site.places[0].applying.set_closed(true);
    let (written, ()) = tokio::join!(node.write("+1"), async {
        until("the problem", async || node.health().await.has(ProblemKind::MachineStuck)).await;
        for line in ["raft_problem{kind=\"machine_stuck\"} 1", "raft_healthy 0", "raft_failure_tolerance -1"]
        {
            until(line, async || has_metric(line).await).await;
        }
        site.places[0].applying.set_closed(false);
    });
    assert_eq!(written, Ok(1));
    for line in ["raft_healthy 1", "raft_failure_tolerance 0", "raft_apply_duration_seconds_count 1"] {
        until(line, async || has_metric(line).await).await;
    }
    stop([node.clone()]).await;
    assert!(node.health().await.has(ProblemKind::Unreachable));
}

#[tokio::test]
async fn the_health_of_a_cluster_includes_the_groups_of_other_nodes() {
    let (site, mut nodes) = cluster::<InMemory>(3).await;
    let spare = async |node: &Host<InMemory>| {
        let health = node.cluster_health().await;
        (health.tolerance, [1, 2, 3].map(|number| health.can_stop(id(number)).is_ok()))
    };
    until("all are healthy", async || spare(&nodes[1]).await == (Some(1), [true; 3])).await;
    let group = nodes[0].group(GroupId(7), [id(1)], InMemory::at(&site.places[3])).await.unwrap();
    elect(&[group]).await;
    until("node 1 is needed", async || spare(&nodes[1]).await == (Some(0), [false, true, true])).await;
    stop(nodes.pop()).await;
    until("node 3 is gone", async || spare(&nodes[1]).await == (Some(0), [false, false, true])).await;
    let dead = nodes[1].cluster_health().await.members.remove(2);
    assert_eq!((dead.fault().unwrap().kind, dead.command_version), (ProblemKind::Unreachable, Some(2)));
    stop(nodes).await;
}

#[tokio::test]
async fn a_node_without_a_leader_says_why_its_peer_refuses_it() {
    let site = Site::empty(1..=2).with(|it| it.cluster = format!("name-{}", it.id));
    let site = site.bootstrap().await;
    let nodes = site.start_voters::<InMemory>().await;
    until("the reason", async || {
        let reason = "node 1 refuses it: the nodes belong to different clusters";
        nodes[1].health().await.fault().is_some_and(|it| it.detail.contains(reason))
    })
    .await;
    stop(nodes).await;
}
