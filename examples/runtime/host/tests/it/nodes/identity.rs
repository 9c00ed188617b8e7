//! Two processes with one id, and a node that returns without its data.

use super::*;

/// An operator copied the data directory to make a new node, and forgot to change the id.
#[tokio::test]
async fn a_node_that_runs_twice_is_refused() {
    let (site, mut nodes) = cluster::<InMemory>(3).await;
    stop(nodes.pop()).await;
    fs::create_dir(site.data_dir(4)).unwrap();
    for file in site.files(3, "") {
        fs::copy(&file, site.data_dir(4).join(file.file_name().unwrap())).unwrap();
    }
    let original = site.start::<InMemory>(3).await;
    count_to(&original, 1).await;
    soon(original.ready()).await.unwrap();
    let copy = site.start_twin(3).await;
    assert!(soon(copy.ended()).await.unwrap_err().contains("no longer counts") && copy.needs_repair());
    until("the warning", async || format!("{:?}", nodes[0].cluster_health().await).contains(site.addr(4)))
        .await;
    nodes[0].write("+1").await.unwrap();
}

/// The operator copied a node's settings to another machine, and forgot to change the id.
#[tokio::test]
async fn a_second_machine_is_added_under_an_id_only_in_place_of_the_first() {
    let (site, mut nodes) = cluster::<InMemory>(3).await;
    nodes[0].write("+1").await.unwrap();
    for number in [1, 3] {
        let refuses = async |reason| {
            let error = nodes[0].add_voter(id(number), site.addr(4)).await.unwrap_err();
            assert!(matches!(&error, AdminError::Refused(why) if why.contains(reason)), "{error:?}");
        };
        refuses("doesn't respond there").await;
        let second = site.start_twin(number).await;
        refuses("an id of its own").await;
        stop([second]).await;
        fs::remove_dir_all(site.data_dir(4)).unwrap();
        // This is another spelling of the member's own address.
        let alias = site.addr(number).replace(':', ":0");
        until("the alias", async || nodes[0].add_voter(id(number), alias.as_str()).await.is_ok()).await;
    }
    stop(nodes.pop()).await;
    let second = site.start_twin(3).await;
    until("the replacement", async || nodes[0].add_voter(id(3), site.addr(4)).await.is_ok()).await;
    has_count(&second, 1).await;
}

async fn restored(node: &Host<InMemory>) {
    repair::caught_up(node).await;
    until("the end of the loss", async || status(node).await.lost.is_none()).await;
}

/// Wipes node 3, first while the others serve, then while all are stopped, and then after its removal.
async fn wipe_and_add_again(initial_voters: usize) {
    let (site, log) = (Site::new(initial_voters).await, Log::default());
    let mut nodes = site.run::<InMemory>().await;
    if initial_voters < 3 {
        nodes.push(site.start(3).await);
        until("the voter", async || nodes[0].add_voter(id(3), site.addr(3)).await.is_ok()).await;
    }
    count_to(&nodes[2], 20).await;
    let site = site.with(electing);
    let start_empty = async || {
        fs::remove_dir_all(site.data_dir(3)).unwrap();
        site.start_with::<InMemory>(3, |it| log.attach(it)).await
    };
    stop(nodes.pop()).await;
    nodes.push(start_empty().await);
    log.shows(&["acknowledged="]).await;
    restored(&nodes[2]).await;

    // Only the other two have the data. One of them can't be elected with the help of the wiped node.
    stop(nodes).await;
    let (third, campaigns) = (start_empty().await, Log::default());
    let first = site.start_with::<InMemory>(1, |it| campaigns.attach(it)).await;
    until("several campaigns", async || campaigns.count(&["role=pre-candidate"]) >= 3).await;
    assert_eq!(first.view().leader, None);
    let second = site.start::<InMemory>(2).await;
    restored(&third).await;

    remove_voter(&first, 3).await;
    stop([third]).await;
    let third = start_empty().await;
    until("the voter", async || first.add_voter(id(3), site.addr(3)).await.is_ok()).await;
    restored(&third).await;
    soon(third.ready()).await.unwrap();
    stop([second]).await;
    count_to(&third, 21).await;
}

#[tokio::test]
async fn a_node_that_lost_its_disk_is_restored_and_can_be_added_again() {
    tokio::join!(wipe_and_add_again(3), wipe_and_add_again(2));
}
