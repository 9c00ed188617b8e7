//! Puts the disks of a cluster back from copies of different moments.

use raft_host::disk::Disk;

use super::*;

#[tokio::test]
async fn a_node_with_writes_that_the_majority_lacks_stops_until_its_disk_is_replaced() {
    let site = Site::new(3).await.with(|it| {
        electing(it);
        it.snapshot_every = 10_000;
    });
    let run_to = async |count| {
        let nodes = [
            site.start::<InMemory>(1).await,
            site.start::<InMemory>(2).await,
            site.start::<InMemory>(3).await,
        ];
        for node in &nodes {
            count_to(node, count).await;
            // Copies without it would begin another cluster, to which node 3 refuses to connect.
            until("the identity", async || node.cluster_uid().is_some()).await;
        }
        stop(nodes).await;
    };
    run_to(1).await;
    let files = [site.files(1, ""), site.files(2, "")].concat();
    let copies: Vec<_> = files.iter().map(|path| (path, fs::read(path).unwrap())).collect();
    run_to(100).await;
    [site.files(1, ""), site.files(2, "")].concat().iter().for_each(|path| fs::remove_file(path).unwrap());
    copies.into_iter().for_each(|(path, content)| fs::write(path, content).unwrap());

    let mut nodes = vec![site.start::<InMemory>(1).await, site.start::<InMemory>(2).await];
    // Both logs must end in a later term than that of node 3. Otherwise its longer log could win an election.
    let term = Disk::open_existing(site.data_dir(3)).unwrap().0.reader.initial_state().0.term;
    until("a later term", async || {
        let _ = nodes[0].transfer(None, (Instant::now() + Duration::from_secs(5)).into()).await;
        nodes.iter().all(|node| node.view().term > term)
    })
    .await;
    count_to(&nodes[0], 5).await;
    let reason = soon(site.start::<InMemory>(3).await.ended()).await.unwrap_err();
    assert!(reason.contains("has diverged from its cluster"), "{reason}");
    let error = site.try_start::<InMemory>(3).await.unwrap_err();
    assert!(matches!(&error, StartError::Disk(why) if why.to_string().contains("has diverged")), "{error}");

    fs::remove_dir_all(site.data_dir(3)).unwrap();
    nodes.push(site.start::<InMemory>(3).await);
    count_to(&nodes[2], 6).await;
    assert!(nodes[2].read_stale(InMemory::count) < 100);
    stop(nodes).await;
}
