//! Damage that a running node finds.

use std::fs;
use std::os::unix::fs::FileExt;

use raft_host::GroupId;
use raft_host::disk::{self, Disk, Identity, Remains};
use raft_host::health::ProblemKind;

use super::machines::{Durable, InMemory};
use super::*;

/// Starts a node that keeps no entries in memory.
async fn start<M: Kind>(site: &Site, number: usize, rate: u64) -> Host<M> {
    let options = site.options(number);
    let identity = Identity { node: id(number), cluster: options.cluster.clone() };
    drop(options.open_disk().unwrap());
    let uncached = disk::Options { cache_bytes: 0, ..disk::Options::default() };
    let disk = Disk::open(site.data_dir(number), &identity, uncached).unwrap();
    let builder = crate::builder(options).disk(disk).self_repair(true).verify_rate(rate);
    builder.start(M::at(&site.places[number - 1])).await.unwrap()
}

/// Flips a bit in a command.
fn rot(site: &Site, number: usize, command: usize) {
    let path = site.data_dir(number).join("log-1");
    let content = fs::read(&path).unwrap();
    let at = (0..content.len()).filter(|at| content[*at..].starts_with(b"\x22\x02+1")).nth(command).unwrap();
    fs::File::options().write(true).open(path).unwrap().write_all_at(b"0", at as u64 + 3).unwrap();
}

async fn write<M: Kind>(node: &Host<M>, times: u64) {
    for _ in 0..times {
        node.write("+1").await.unwrap();
    }
}

async fn healed<M: Kind>(node: &Host<M>) {
    until("the healing", async || {
        let health = node.health().await;
        health.has(ProblemKind::Repaired) && !health.has(ProblemKind::Damaged)
    })
    .await;
}

async fn follower_needs_a_damaged_entry<M: Kind>() {
    let site = Site::new(3);
    let mut nodes = vec![start::<M>(&site, 1, 0).await];
    nodes.extend([site.start(2).await.unwrap(), site.start(3).await.unwrap()]);
    starts::elect(&nodes).await;
    for node in &nodes {
        soon(node.ready()).await.unwrap();
    }
    stop(nodes.pop()).await;
    write(&nodes[0], 9).await;
    rot(&site, 1, 4);
    nodes.push(site.start(3).await.unwrap());
    until("the follower", async || nodes[2].read_stale(M::count) == 9).await;
    healed(&nodes[0]).await;
    stop(nodes).await;
    stop([site.start::<M>(1).await.unwrap()]).await;
}

#[tokio::test]
async fn a_leader_heals_an_entry_that_a_follower_needs() {
    follower_needs_a_damaged_entry::<InMemory>().await;
    follower_needs_a_damaged_entry::<Durable>().await;
}

async fn files_are_deleted<M: Kind>() {
    let (site, place) = (Site::new(1), Place::default());
    let node = start::<M>(&site, 1, 1 << 30).await;
    let group = node.group(GroupId(7), [id(1)], M::at(&place)).await.unwrap();
    for (host, times) in [(&node, 25), (&group, 3)] {
        soon(host.ready()).await.unwrap();
        write(host, times).await;
    }
    // The node's last own entry says this. Without a cache, an unapplied one would be lost with its file.
    let list = async || serde_json::to_value(node.groups().await.unwrap()).unwrap();
    until("an idle node", async || list().await["begun"][0] == 7).await;
    let files = || fs::read_dir(site.data_dir(1)).unwrap().map(|file| file.unwrap().path());
    let log = || fs::read(site.data_dir(1).join("log-1")).unwrap();
    until("the record of the snapshot", async || log().windows(4).any(|it| it == b"KVS1")).await;
    let is_data = |path: &PathBuf| !path.ends_with("LOCK") && path.extension().is_none();
    // A pass may begin meanwhile. It then removes files too, and leaves some of the damage to the next one.
    files().filter(is_data).collect::<Vec<_>>().into_iter().for_each(|path| drop(fs::remove_file(path)));
    for name in ["IDENTITY", "ACKNOWLEDGED", &format!("snapshot-{}-", GroupId::FIRST), "snapshot-7-"] {
        until(name, async || files().any(|path| path.to_string_lossy().contains(name))).await;
    }
    healed(&node).await;
    stop([node, group]).await;

    let node = site.start::<M>(1).await.unwrap();
    let group = node.group(GroupId(7), [], M::at(&place)).await.unwrap();
    until("the counts", async || [&node, &group].map(|host| host.read_stale(M::count)) == [25, 3]).await;
    stop([node]).await;
}

#[tokio::test]
async fn an_idle_node_finds_and_replaces_the_deleted_files_of_all_groups() {
    tokio::join!(files_are_deleted::<InMemory>(), files_are_deleted::<Durable>());
}

#[tokio::test]
async fn nodes_that_are_damaged_in_different_places_are_merged() {
    let site = Site::new(3);
    let nodes = site.run::<InMemory>().await;
    for _ in 0..9 {
        write(&nodes[0], 1).await;
        level(&nodes, 2).await;
        level(&nodes, 3).await;
    }
    stop(nodes).await;
    let merge = |numbers: &[usize]| {
        let remains = numbers.iter().map(|number| Remains::read(site.data_dir(*number)).unwrap());
        raft_host::backup::Recovery::merge(remains.collect()).unwrap()
    };
    assert!(merge(&[1, 2]).is_unnecessary() && !merge(&[1, 1]).is_unnecessary());
    disk::Marks::of(&site.data_dir(2)).declare_restored().unwrap();
    assert!(!merge(&[1, 2]).is_unnecessary() && !merge(&[1, 2]).is_complete());
    (1..=3).for_each(|number| rot(&site, number, number));
    for (numbers, count, is_complete) in [(&[3][..], 3, false), (&[1, 2, 3], 9, true)] {
        let recovery = merge(numbers);
        assert_eq!((recovery.is_unnecessary(), recovery.is_complete()), (false, is_complete));
        let new =
            raft_host::backup::NewCluster::new(super::id(1), site.dir.path().join(format!("new-{count}")));
        let mut found = 0;
        let note = |_, machine: &mut InMemory| found = InMemory::count(machine);
        new.recover_with(&recovery, |_, _| Ok(InMemory::at(&Place::default())), note).unwrap();
        assert_eq!(found, count);
    }
}
