//! A write with an id takes effect once.

use raft_host::{Event, RequestId, WriteOptions};

use super::*;

async fn repeat_everywhere<M: Kind>() {
    let (site, mut nodes) = cluster::<M>(3).await;
    let (first, second) =
        (nodes[0].request_id(7, 1).await.unwrap(), nodes[1].request_id(7, 2).await.unwrap());
    assert_eq!(nodes[1].write_once(first, "+1").await, Ok(1));
    assert_eq!(nodes[2].write_once(first, "+1").await, Ok(1));
    assert_eq!(nodes[0].write_once(second, "+1").await, Ok(2));
    assert!(matches!(nodes[0].write_once(first, "+1").await, Err(WriteError::Expired(_))));
    for count in 3..=60 {
        assert_eq!(nodes[0].write("+1").await, Ok(count));
    }

    // A new node learns the clients from a snapshot, and becomes the leader.
    nodes.push(site.start(4).await);
    let mut events = nodes[3].events();
    nodes[0].add_voter(id(4), site.addr(4)).await.unwrap();
    while !matches!(soon(events.next()).await.unwrap(), Event::Restored(_)) {}
    soon(nodes[3].ready()).await.unwrap();
    level(&nodes, 4).await;
    // The leader refuses until it knows that the new node has caught up.
    until("the transfer", async || nodes[0].transfer(Some(id(4)), deadline()).await.is_ok()).await;
    assert_eq!(nodes[3].write_once(second, "+1").await, Ok(2));

    stop([nodes.remove(1)]).await;
    nodes.push(site.start(2).await);
    assert_eq!(nodes[3].write_once(second, "+1").await, Ok(2));
    assert_eq!(nodes[3].write_once(second, "+01").await, Err(WriteError::IdReused));
    assert_eq!(nodes[3].write_once(RequestId { client: 8, ..first }, "+1").await, Ok(61));
    stop(nodes).await;
}

#[tokio::test]
async fn across_leaders_snapshots_and_restarts_in_memory() {
    repeat_everywhere::<InMemory>().await;
}

#[tokio::test]
async fn across_leaders_snapshots_and_restarts_on_disk() {
    repeat_everywhere::<Durable>().await;
}

#[tokio::test]
async fn a_machine_without_a_codec_is_told_what_it_lacks() {
    let site = Site::new(1).await;
    let node = site.start::<Counter<1>>(1).await;
    let refusal = node.write_once(node.request_id(1, 1).await.unwrap(), "+1").await.unwrap_err();
    assert!(refusal.to_string().contains("OUTPUT_CODEC"), "{refusal}");
    stop([node]).await;
}

#[tokio::test]
async fn more_keys_than_the_table_holds_take_effect_once_each() {
    let site = Site::new(1).await;
    let node = site.start_with::<Durable>(1, |it| it.remembered_clients = Some(4)).await;
    let first = WriteOptions::new().id(node.request_id(0, 1).await.unwrap());
    for _ in 0..2 {
        assert_eq!(node.write_with("+1", first).await.unwrap().output, 1);
    }
    let mut writes = tokio::task::JoinSet::new();
    for (client, node) in (1..=20).zip(std::iter::repeat(node.clone())) {
        writes.spawn(async move { node.write_once(node.request_id(client, 1).await.unwrap(), "+1").await });
    }
    let outcomes = writes.join_all().await;
    assert!(outcomes.iter().all(|it| matches!(it, Ok(_) | Err(WriteError::Expired(_)))), "{outcomes:?}");
    assert!(matches!(node.write_with("+1", first).await, Err(WriteError::Expired(_))));
    let acknowledged = 1 + outcomes.iter().flatten().count() as u64;
    assert!((acknowledged..=21).contains(&node.read_stale(Durable::count)));
    assert_eq!(site.places[0].files.lock().unwrap().1.len(), 4 + 2);
    stop([node]).await;
}

#[tokio::test]
async fn an_id_from_a_node_that_has_just_restarted_is_current() {
    let site = Site::new(3).await.with(|it| it.remembered_clients = Some(4));
    let mut nodes = site.run::<InMemory>().await;
    stop([nodes.remove(2)]).await;
    let forgotten = nodes[0].request_id(100, 1).await.unwrap();
    assert_eq!(nodes[0].write_once(forgotten, "+1").await, Ok(1));
    for client in 2..=10 {
        assert_eq!(
            nodes[0].write_once(nodes[0].request_id(client, 1).await.unwrap(), "+1").await,
            Ok(client)
        );
    }
    nodes.push(site.start(3).await);
    assert_eq!(nodes[2].write_once(nodes[2].request_id(11, 1).await.unwrap(), "+1").await, Ok(11));
    assert!(matches!(nodes[2].write_once(forgotten, "+1").await, Err(WriteError::Expired(_))));
    stop(nodes).await;
}
