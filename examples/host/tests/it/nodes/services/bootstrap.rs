//! Creates clusters, and makes the operator's mistakes with that.

use raft_host::Settings;

use super::starts::Count;
use super::*;

fn settings(site: &Site, number: usize) -> Settings {
    let mut settings =
        Settings::new(number as u64, site.data_dir(number), site.addrs[..site.founders].to_vec());
    (settings.tick, settings.timeout, settings.stop_on_drop) = (Duration::from_millis(50), LIMIT, true);
    settings
}

async fn start_all(site: &Site) -> Vec<Host<Count>> {
    let mut nodes = Vec::new();
    for number in 1..=site.founders {
        nodes.push(settings(site, number).start(Count::default()).await.unwrap());
    }
    nodes
}

async fn refusal(site: &Site, number: usize) -> String {
    settings(site, number).bootstrap().await.unwrap_err().to_string()
}

async fn says(node: &Host<Count>, text: &str) {
    until(text, async || format!("{:?}", status(node).await).contains(text)).await;
}

#[tokio::test]
async fn only_a_bootstrap_creates_a_cluster_and_only_once() {
    let site = Site::new(1);
    // The handles outlive the stops, and must not keep the directory locked.
    let empty = start_all(&site).await.remove(0);
    says(&empty, "bootstrap").await;
    assert!(refusal(&site, 1).await.contains("in use"));
    empty.stop().await.unwrap();
    settings(&site, 1).bootstrap().await.unwrap();
    for count in 1..=2 {
        assert!(refusal(&site, 1).await.contains("belongs to one already"));
        let node = start_all(&site).await.remove(0);
        empty.report_damage("too late").await;
        assert_eq!(node.write("+1").await, Ok(count));
        node.stop().await.unwrap();
    }
}

#[tokio::test]
async fn forgotten_voters_are_bootstrapped_later_but_one_with_a_lost_disk_is_not() {
    let site = Site::new(3);
    settings(&site, 1).bootstrap().await.unwrap();
    let nodes = start_all(&site).await;
    until("the votes", async || nodes.iter().all(|node| node.view().term.get() > 0)).await;
    says(&nodes[0], "bootstrap").await;
    stop(nodes).await;
    for number in [2, 3] {
        settings(&site, number).bootstrap().await.unwrap();
    }
    let nodes = start_all(&site).await;
    for node in &nodes {
        soon(node.ready()).await.unwrap();
    }
    let has_identity = async || raft_host::disk::Marks::of(&site.data_dir(1)).manifest().cluster().is_some();
    until("the cluster's identity", has_identity).await;
    nodes[2].stop().await.unwrap();
    std::fs::remove_dir_all(site.data_dir(3)).unwrap();
    assert!(refusal(&site, 3).await.contains("one already"));
    let node = settings(&site, 3).start(Count::default()).await.unwrap();
    soon(node.ready()).await.unwrap();
}

#[tokio::test]
async fn nodes_with_different_initial_voters_refuse_each_other() {
    let site = Site::new(3);
    let mut all = [1, 2, 3].map(|number| settings(&site, number));
    all[0].members.remove(&3);
    for settings in all {
        settings.bootstrap().await.unwrap();
    }
    let nodes = start_all(&site).await;
    for node in &nodes {
        until("the refusal", async || format!("{:?}", node.links()).contains("different members")).await;
        assert_eq!(node.view().leader, None);
    }
}

#[tokio::test]
async fn a_volume_that_is_mounted_under_a_running_node_stays_untouched() {
    let (site, volume) = (Site::new(2), Site::new(1));
    settings(&volume, 1).bootstrap().await.unwrap();
    let log = std::fs::read(volume.data_dir(1).join("log-1")).unwrap();
    let node = settings(&site, 1).start(Count(0)).await.unwrap();
    std::fs::rename(site.data_dir(1), site.data_dir(3)).unwrap();
    std::fs::rename(volume.data_dir(1), site.data_dir(1)).unwrap();
    // Its campaign makes the first node write.
    settings(&site, 2).bootstrap().await.unwrap();
    let _candidate = settings(&site, 2).start(Count(0)).await.unwrap();
    assert!(soon(node.ended()).await.unwrap_err().contains("was deleted"));
    assert!(std::fs::read(site.data_dir(1).join("log-1")).unwrap() == log);
}

#[tokio::test]
#[allow(deprecated)]
async fn a_released_start_takes_an_unused_directory_for_absent() {
    let dir = tempfile::tempdir().unwrap();
    let start =
        |join| Host::start(raft_host::Options { join, ..raft_host::Options::new(1, dir.path()) }, Count(0));
    start(true).await.unwrap().stop().await.unwrap();
    let node = start(false).await.unwrap();
    assert_eq!(node.write("+1").await, Ok(1));
    node.stop().await.unwrap();
}
