//! Upgrades the nodes of a cluster one after the other to a release with a new command.

use super::*;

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
