//! Damage that a running node finds.

use raft_host::disk::internal::platform::FileExt;
use raft_host::disk::{self, Remains};
use raft_host::health::ProblemKind;

use super::*;

/// Writes a command of this many MiB. It evicts the earlier entries if it exceeds its group's equal share
/// of the cache, which has 16 MiB.
async fn write_large<M: Kind>(node: &Host<M>, mib: usize) {
    node.write([&b"+1 "[..], &vec![0; mib << 20]].concat()).await.unwrap();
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
    let site = Site::new(3).await.with(|it| (it.verify_rate, it.snapshot_every) = (0, 1_000));
    let mut nodes = site.run::<M>().await;
    stop(nodes.pop()).await;
    write(&nodes[0], 8).await;
    for group in 1..32 {
        nodes[0].group(GroupId(group), [], M::at(&Place::default())).await.unwrap();
    }
    write_large(&nodes[0], 1).await;
    rot(&site, 1, 4);
    nodes.push(site.start(3).await);
    has_count(&nodes[2], 9).await;
    healed(&nodes[0]).await;
    stop(nodes).await;
    stop([site.start::<M>(1).await]).await;
}

#[tokio::test]
async fn a_leader_heals_an_entry_that_a_follower_needs() {
    follower_needs_a_damaged_entry::<InMemory>().await;
    follower_needs_a_damaged_entry::<Durable>().await;
}

async fn files_are_deleted<M: Kind>() {
    let (site, place) = (Site::new(1).await, Place::default());
    let node = site.start_with::<M>(1, |it| it.verify_rate = 1 << 30).await;
    let group = node.group(GroupId(7), [id(1)], M::at(&place)).await.unwrap();
    for (host, times) in [(&node, 25), (&group, 2)] {
        soon(host.ready()).await.unwrap();
        write(host, times).await;
    }
    write_large(&group, 9).await;
    let files = || site.files(1, "").into_iter();
    let log = || fs::read(site.data_dir(1).join("log-1")).unwrap();
    until("the record of the snapshot", async || log().windows(4).any(|it| it == b"KVS1")).await;
    let is_data = |path: &PathBuf| !path.ends_with("LOCK") && path.extension().is_none();
    // A pass may begin meanwhile. It then removes files too, and leaves some of the damage to the next one.
    files().filter(is_data).for_each(|path| drop(fs::remove_file(path)));
    for name in ["IDENTITY", "ACKNOWLEDGED", &format!("snapshot-{}-", GroupId::FIRST), "snapshot-7-"] {
        until(name, async || files().any(|path| path.to_string_lossy().contains(name))).await;
    }
    healed(&node).await;
    stop([node, group]).await;

    let node = site.start::<M>(1).await;
    let group = node.group(GroupId(7), [], M::at(&place)).await.unwrap();
    until("the counts", async || [&node, &group].map(|host| host.read_stale(M::count)) == [25, 3]).await;
    stop([node]).await;
}

#[tokio::test]
async fn an_idle_node_finds_and_replaces_the_deleted_files_of_all_groups() {
    tokio::join!(files_are_deleted::<InMemory>(), files_are_deleted::<Durable>());
}

#[tokio::test]
async fn copies_need_a_recovery_if_a_majority_of_them_lacks_a_committed_entry() {
    let (site, nodes) = cluster::<InMemory>(3).await;
    level(&nodes, 2).await;
    level(&nodes, 3).await;
    let copies = [1, 2].map(|number| {
        let copy = site.dir.path().join(format!("copy-{number}"));
        fs::create_dir(&copy).unwrap();
        for file in site.files(number, "") {
            fs::copy(&file, copy.join(file.file_name().unwrap())).unwrap();
        }
        copy
    });
    write(&nodes[0], 3).await;
    level(&nodes, 2).await;
    level(&nodes, 3).await;
    stop(nodes).await;

    let is_unnecessary = |dirs| raft_host::backup::Recovery::read(dirs).unwrap().is_unnecessary();
    assert!(is_unnecessary([&copies[0], &site.data_dir(2), &site.data_dir(3)].map(Clone::clone)));
    assert!(!is_unnecessary([&copies[0], &copies[1], &site.data_dir(3)].map(Clone::clone)));
}

#[tokio::test]
async fn nodes_that_are_damaged_in_different_places_are_merged() {
    let (site, nodes) = cluster::<InMemory>(3).await;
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
    disk::internal::Marks::of(&site.data_dir(2)).declare_restored().unwrap();
    assert!(!merge(&[1, 2]).is_unnecessary() && !merge(&[1, 2]).is_complete());
    (1..=3).for_each(|number| rot(&site, number, number));
    for (numbers, count, is_complete) in [(&[3][..], 3, false), (&[1, 2, 3], 9, true)] {
        let recovery = merge(numbers);
        assert_eq!((recovery.is_unnecessary(), recovery.is_complete()), (false, is_complete));
        let new = raft_host::backup::NewCluster::new(id(1), site.dir.path().join(format!("new-{count}")));
        let mut found = 0;
        let note = |_, machine: &mut InMemory| found = InMemory::count(machine);
        new.recover_with(&recovery, |_, _| Ok(InMemory::default()), note).unwrap();
        assert_eq!(found, count);
    }
}
