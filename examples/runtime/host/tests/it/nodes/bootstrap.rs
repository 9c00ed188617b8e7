//! Creates clusters, and makes the operator's mistakes with that.

use super::*;

async fn refusal(site: &Site, number: usize) -> String {
    site.settings(number).bootstrap().await.unwrap_err().to_string()
}

async fn says(node: &Host<InMemory>, text: &str) {
    until(text, async || format!("{:?}", status(node).await).contains(text)).await;
}

#[tokio::test]
async fn only_a_bootstrap_creates_a_cluster_and_only_once() {
    let site = Site::empty(1..=1);
    // The handles outlive the stops, and must not keep the directory locked.
    let empty = site.start::<InMemory>(1).await;
    says(&empty, "bootstrap").await;
    assert!(refusal(&site, 1).await.contains("in use"));
    empty.stop().await.unwrap();
    site.settings(1).bootstrap().await.unwrap();
    for count in 1..=2 {
        let again = site.settings(1).bootstrap().await;
        assert!(matches!(&again, Err(StartError::HasCluster(why)) if why.contains("belongs to one already")));
        let node = site.start::<InMemory>(1).await;
        empty.report_damage("too late").await;
        assert_eq!(node.write("+1").await, Ok(count));
        node.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_new_cluster_must_name_the_node_itself() {
    assert!(refusal(&Site::empty(1..=1), 2).await.contains("node 2 is missing"));
}

#[tokio::test]
async fn forgotten_voters_are_bootstrapped_later_but_one_with_a_lost_disk_is_not() {
    let site = Site::empty(1..=3).with(electing);
    site.settings(1).bootstrap().await.unwrap();
    let nodes = site.start_voters::<InMemory>().await;
    until("the votes", async || nodes.iter().all(|node| node.view().term.get() > 0)).await;
    says(&nodes[0], "bootstrap").await;
    stop(nodes).await;
    for number in [2, 3] {
        site.settings(number).bootstrap().await.unwrap();
    }
    let nodes = site.start_voters::<InMemory>().await;
    for node in &nodes {
        soon(node.ready()).await.unwrap();
    }
    let has_identity =
        async || raft_host::disk::internal::Marks::of(&site.data_dir(1)).manifest().cluster().is_some();
    until("the cluster's identity", has_identity).await;
    nodes[2].stop().await.unwrap();
    fs::remove_dir_all(site.data_dir(3)).unwrap();
    assert!(refusal(&site, 3).await.contains("one already"));
    let node = site.start::<InMemory>(3).await;
    soon(node.ready()).await.unwrap();
}

#[tokio::test]
async fn nodes_that_were_each_bootstrapped_alone_are_told_how_to_correct_that() {
    let site = Site::empty(1..=2).with(electing);
    for number in [1, 2] {
        let mut alone = site.settings(number);
        alone.members.clear();
        alone.bootstrap().await.unwrap();
        assert!(refusal(&site, number).await.contains(&format!("with the voters [{number}]")));
    }
    let nodes = site.start_voters::<InMemory>().await;
    let refused = soon(nodes[1].ended()).await.unwrap_err();
    assert!(refused.contains("bootstrapped alone, but node 1"), "{refused}");
    count_to(&nodes[0], 1).await;
    nodes[0].stop().await.unwrap();
    for number in [1, 2] {
        fs::remove_dir_all(site.data_dir(number)).unwrap();
        site.settings(number).bootstrap().await.unwrap();
    }
    for node in &site.start_voters::<InMemory>().await {
        soon(node.ready()).await.unwrap();
        assert_eq!(status(node).await.conf_state.voters, [1, 2]);
    }
}

/// Adds a node that was bootstrapped with only itself and node 1.
async fn add_stray<M: Kind>(leader: usize) {
    let site = Site::new(3).await;
    let members = [1, 4].map(|number| (number as u64, site.addr(number).to_owned()));
    let mistake = |settings: &mut Settings| settings.members = members.clone().into();
    let mut settings = site.settings(4);
    mistake(&mut settings);
    settings.bootstrap().await.unwrap();
    let nodes = site.run::<M>().await;
    if leader != 1 {
        level(&nodes, leader).await;
        nodes[0].transfer(Some(id(leader)), deadline()).await.unwrap();
    }
    for count in 1..=2 {
        let stray = site.start_with::<M>(4, mistake).await;
        until("the voter", async || nodes[0].add_voter(id(4), site.addr(4)).await.is_ok()).await;
        count_to(&nodes[0], count).await;
        has_count(&stray, count).await;
        assert_eq!(status(&stray).await.conf_state.voters, [1, 2, 3, 4]);
        stop([stray]).await;
    }
}

#[tokio::test]
async fn a_node_with_other_initial_voters_takes_those_of_the_cluster_that_adds_it() {
    tokio::join!(add_stray::<InMemory>(1), add_stray::<InMemory>(2), add_stray::<Durable>(1));
}

#[tokio::test]
#[cfg(unix)]
async fn a_volume_that_is_mounted_under_a_running_node_stays_untouched() {
    let (site, volume) = (Site::empty(1..=2).with(electing), Site::new(1).await);
    let log = fs::read(volume.data_dir(1).join("log-1")).unwrap();
    let node = site.start::<InMemory>(1).await;
    fs::rename(site.data_dir(1), site.data_dir(3)).unwrap();
    fs::rename(volume.data_dir(1), site.data_dir(1)).unwrap();
    // Its campaign makes the first node write.
    site.settings(2).bootstrap().await.unwrap();
    let _candidate = site.start::<InMemory>(2).await;
    assert!(soon(node.ended()).await.unwrap_err().contains("was deleted"));
    assert!(fs::read(site.data_dir(1).join("log-1")).unwrap() == log);
}

/// A bound socket accepts connections, although no node serves it yet.
#[tokio::test]
async fn a_bootstrap_does_not_wait_long_for_sockets_that_are_bound_in_advance() {
    let site = Site::empty(1..=5);
    let mut listeners =
        Vec::from_iter((1..=5).rev().map(|it| std::net::TcpListener::bind(site.addr(it)).unwrap()));
    let mut settings = site.settings(1);
    settings.listener = listeners.pop();
    settings.open_directory().unwrap();
    tokio::time::timeout(Duration::from_millis(2_900), settings.bootstrap()).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_second_cluster_stops_and_does_not_start_again() {
    let site = Site::new(1).await.with(electing);
    let _other = repair::lose_initial_voter(&site, 2).await;
    // Its settings list no other member, so nothing objects to the bootstrap.
    site.settings(1).bootstrap().await.unwrap();
    let reason = soon(site.start::<InMemory>(1).await.ended()).await.unwrap_err();
    assert!(reason.contains("second cluster: another cluster (node 2)"), "{reason}");
    let again = site.try_start::<InMemory>(1).await.unwrap_err();
    assert!(again.to_string().contains(&reason) && site.data_dir(1).join("log-1").exists(), "{again}");
}
