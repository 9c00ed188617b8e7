//! Upgrades the nodes of a cluster one after the other to a release with a new command.

use super::*;

/// A node with the old or the new release.
enum Node {
    Old(Host<Counter<1>>),
    New(Host<Counter<2>>),
}

/// Evaluates an expression with the handle of either release.
macro_rules! on {
    ($node:expr, $host:ident => $call:expr) => {
        match &$node {
            Node::Old($host) => $call,
            Node::New($host) => $call,
        }
    };
}

async fn count(node: &Node) -> u64 {
    found("a read", async || on!(node, host => host.read(Linearizable, |it| it.0).await).ok()).await
}

/// Waits until all nodes know that this one leads.
async fn lead(nodes: &[Node], number: usize) {
    let to = Some(id(number));
    until("the transfer", async || {
        // Fails while another change is in progress. Then the next attempt succeeds.
        let deadline = Instant::now() + Duration::from_secs(5);
        let _ = on!(nodes[0], host => host.transfer(to, deadline.into()).await);
        nodes.iter().all(|node| on!(node, host => host.view().leader) == to)
    })
    .await;
}

/// Adds exactly one while this node leads, with the new command if all nodes know it. Returns the version of
/// that command.
async fn add(nodes: &[Node], number: usize) -> u32 {
    let (node, mut version) = (&nodes[number - 1], 0);
    let before = count(node).await;
    until("the write", async || {
        lead(nodes, number).await;
        version = on!(node, host => host.command_version());
        let command = if version >= 2 { "+01" } else { "+1" };
        on!(node, host => host.write(command).await).is_ok() || count(node).await != before
    })
    .await;
    for node in nodes {
        assert_eq!(count(node).await, before + 1);
    }
    version
}

#[tokio::test]
async fn old_nodes_continue_beside_a_new_leader_that_knows_more_commands() {
    // The timeout stays long, because only an election may leave the outcome of a write unknown.
    let site = Site::new(3).await.with(|it| it.election_ticks = 50);
    let mut nodes: Vec<Node> = site.start_voters().await.into_iter().map(Node::Old).collect();
    // The second node is rolled back once.
    for (number, is_new) in [(1, true), (2, true), (2, false), (2, true), (3, true)] {
        on!(nodes[number - 1], host => host.stop().await).unwrap();
        nodes[number - 1] =
            if is_new { Node::New(site.start(number).await) } else { Node::Old(site.start(number).await) };
        for leader in [number, 1] {
            assert!(add(&nodes, leader).await == 1 || number == 3, "node 3 has the old release");
        }
    }
    assert_eq!(count(&nodes[0]).await, 10);
    until("the new command", async || add(&nodes, 1).await == 2).await;
    for node in nodes {
        on!(node, host => host.stop().await).unwrap();
    }
}

#[tokio::test]
async fn an_old_leader_refuses_the_new_command_of_a_follower() {
    let site = Site::new(3).await;
    let old = [site.start::<Counter<1>>(1).await, site.start(2).await];
    let new = site.start::<Counter<2>>(3).await;
    until("the connections", async || new.links().iter().all(|link| link.connected)).await;
    elect(&old).await;
    let (unknown, known) = tokio::join!(new.write("+01"), new.write("+1"));
    assert!(matches!(&unknown, Err(WriteError::Refused(why)) if why.contains("it isn't +1")), "{unknown:?}");
    assert_eq!(known, Ok(1));
    let confirmed = new.confirm_upgrade(deadline()).await;
    assert!(matches!(&confirmed, Err(AdminError::Refused(why)) if why.contains("node 3")), "{confirmed:?}");
    tokio::join!(stop(old), stop([new]));
}

/// Starts the only node of a cluster and its second group. Returns once both could have raised their version.
async fn alone<const KNOWN: u32>(site: &Site, is_manual: bool) -> Result<[Host<Counter<KNOWN>>; 2], String> {
    let mut settings = site.settings(1);
    settings.manual_upgrades = is_manual;
    let node = settings.start(Counter::<KNOWN>::default()).await.map_err(|error| error.to_string())?;
    if node.confirm(Linearizable).await.is_err() {
        node.ended().await?;
    }
    // A new group gets its identity in the tick in which a leader also decides about the version.
    let new = GroupId(1 + node.write("+1").await.unwrap());
    let group = node.group(new, [id(1)], Counter::default()).await.unwrap();
    found("the identity", async || group.cluster_uid().and(node.cluster_uid())).await;
    Ok([node, group])
}

#[tokio::test]
async fn a_node_can_be_rolled_back_until_its_upgrade_is_confirmed() {
    async fn stop_at_version<const KNOWN: u32>(groups: [Host<Counter<KNOWN>>; 2], version: u32) {
        assert_eq!(groups.each_ref().map(Host::command_version), [version; 2]);
        groups[0].stop().await.unwrap();
    }
    let site = Site::new(1).await;
    stop_at_version(alone::<1>(&site, false).await.unwrap(), 1).await;
    stop_at_version(alone::<2>(&site, true).await.unwrap(), 1).await;
    let old = alone::<1>(&site, false).await.unwrap();
    assert!(matches!(old[1].hold_upgrade(deadline()).await, Err(AdminError::Refused(_))));
    old[0].hold_upgrade(deadline()).await.unwrap();
    stop_at_version(old, 1).await;

    let new = alone::<2>(&site, false).await.unwrap();
    let is_held = async || found("a response", async || new[0].inspect().await).await.is_upgrade_held;
    assert!(is_held().await && new.iter().all(|group| group.command_version() == 1));
    new[0].confirm_upgrade(deadline()).await.unwrap();
    until("the second group", async || new[1].command_version() == 2).await;
    assert!(!is_held().await);
    stop_at_version(new, 2).await;
    let refusal = alone::<1>(&site, false).await.unwrap_err();
    assert!(refusal.contains("the cluster uses version 2"), "{refusal}");
}
