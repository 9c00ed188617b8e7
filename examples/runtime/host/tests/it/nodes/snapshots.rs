//! Large snapshots on real sockets and threads. The transport's own tests have the slow and broken links.

use super::*;

/// A leader can continue the transfer of its predecessor only if their files are equal.
#[tokio::test]
async fn a_large_snapshot_reaches_a_new_node_and_all_nodes_write_the_same_file() {
    let site = Site::new(2).await.with(|it| it.snapshot_every = 1_000);
    site.places.iter().for_each(|place| place.zeros.store(8 << 20, SeqCst));
    let nodes = site.run::<InMemory>().await;
    count_to(&nodes[0], 3).await;
    let name = |number| site.files(number, "snapshot-").pop().unwrap().file_name().unwrap().to_owned();
    until("snapshots at one index", async || {
        nodes[0].take_snapshot().await.unwrap() == nodes[1].take_snapshot().await.unwrap()
    })
    .await;
    assert_eq!(name(1), name(2));

    let joining = site.start::<InMemory>(3).await;
    soon(nodes[0].add_voter(id(3), site.addr(3))).await.unwrap();
    has_count(&joining, 3).await;
    assert!(site.files(3, "snapshot-").iter().any(|file| file.metadata().unwrap().len() > 8 << 20));
}
