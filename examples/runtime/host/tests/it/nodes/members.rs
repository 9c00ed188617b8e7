//! Changes who is a member: what the first lines of a program do, and what an operator gets wrong.

use raft_host::admin::Request;

use super::*;
use crate::machines::POISON;

#[tokio::test]
async fn requests_right_after_the_start_wait_for_the_first_leader() {
    let (writing, reading) = (Site::new(1).await, Site::new(1).await);
    assert_eq!(writing.start::<InMemory>(1).await.write("+1").await, Ok(1));
    assert_eq!(reading.start::<InMemory>(1).await.read(Linearizable, InMemory::count).await, Ok(0));
}

#[tokio::test]
async fn a_panic_in_the_state_machine_ends_the_node() {
    let site = Site::new(1).await;
    let first = site.settings(1).start(Counter::<2>(POISON - 1, site.places[0].clone())).await.unwrap();
    first.write("+1").await.unwrap();
    // The new node fails while it restores the state, so it must not become a voter.
    let second = site.start::<InMemory>(2).await;
    let why = tokio::select! {
        Ok(changed) = first.add_voter(id(2), site.addr(2)) => panic!("{changed:?}"),
        ended = soon(second.ended()) => ended.unwrap_err(),
    };
    assert!(why.contains("a bug in restore"), "{why}");

    site.places[0].is_full.store(true, SeqCst);
    assert!(matches!(soon(first.write("+1")).await, Err(WriteError::Unknown(_))));
    let why = soon(first.ended()).await.unwrap_err();
    assert!(why.contains("the memory is full"), "{why}");
    assert!(soon(first.write("+1")).await.is_err());
}

#[tokio::test]
async fn a_node_of_another_cluster_is_refused_and_both_are_named() {
    let (_site, nodes) = cluster::<InMemory>(3).await;
    let other = Site::empty(5..=5).bootstrap().await;
    let _stranger = other.run::<InMemory>().await;
    let refused = nodes[0].add_voter(id(5), other.addr(5)).await.unwrap_err();
    let AdminError::Refused(why) = &refused else { panic!("{refused:?}") };
    assert!(why.contains("different clusters"), "{why}");
    assert!(why.contains("node 5 ") && why.contains("node 1 "), "{why}");
    assert!(!why.contains("delete"), "it may have the only copy: {why}");
    let link = link(&nodes[0], 5).expect("operators see the reason");
    assert!(link.error.unwrap().contains("different clusters"));
    assert_eq!(status(&nodes[0]).await.conf_state.voters, [1, 2, 3]);
}

/// Carries out the request of an operator, and returns the response as text.
async fn administer(node: &Host<InMemory>, request: Request) -> String {
    soon(node.administer(request).into_future()).await.unwrap().to_string()
}

#[tokio::test]
async fn a_returning_node_follows_a_leader_that_it_does_not_know() {
    let (site, mut nodes) = cluster::<InMemory>(3).await;
    stop(nodes.pop()).await;
    let new = site.start::<InMemory>(4).await;
    administer(&nodes[0], Request::SetMember(site.member(4, true))).await;
    // The new node campaigns only after it has applied its promotion.
    has_voters(&new, &[1, 2, 3, 4]).await;
    administer(&nodes[0], Request::Transfer(Some(id(4)))).await;
    remove_voter(&new, 2).await;
    // The only running node is now one that node 3 doesn't know, and a majority needs both.
    stop(nodes).await;
    let returned = site.start::<InMemory>(3).await;
    count_to(&returned, 1).await;
    has_voters(&returned, &[1, 3, 4]).await;
}

#[tokio::test]
async fn a_removed_node_leaves_no_round_trips_in_the_metrics() {
    let (_site, mut nodes) = cluster::<InMemory>(3).await;
    let removed = nodes.pop();
    let is_measured = async || administer(&nodes[0], Request::Metrics).await.contains("To=\"3\"");
    until("a round trip", &is_measured).await;
    stop(removed).await;
    remove_voter(&nodes[0], 3).await;
    until("its end", async || !is_measured().await).await;
}

#[tokio::test]
async fn the_link_to_a_member_that_is_down_shows_its_new_address() {
    let (site, mut nodes) = cluster::<InMemory>(3).await;
    stop(nodes.pop()).await;
    until("the change", async || nodes[0].add_voter(id(3), site.addr(5)).await.is_ok()).await;
    let address = || link(&nodes[0], 3).and_then(|link| link.raft_addr);
    until("the new address", async || address().as_deref() == Some(site.addr(5))).await;
    stop(nodes).await;
}

#[tokio::test]
async fn nodes_that_move_in_turn_find_each_other_with_outdated_settings() {
    let (site, mut nodes) = cluster::<InMemory>(3).await;
    for (number, place) in [(2, 4), (3, 5)] {
        until("the node can be stopped", async || {
            nodes[0].cluster_health().await.can_stop(id(number)).is_ok()
        })
        .await;
        nodes[number - 1].stop().await.unwrap();
        let moved = |it: &mut Settings| {
            it.listen = site.addr(place).to_owned();
            it.members.insert(number as u64, site.addr(place).to_owned());
        };
        nodes[number - 1] = site.start_with(number, moved).await;
        until("the node is healthy", async || nodes[number - 1].health().await.is_healthy()).await;
    }
    until("all nodes have links", async || nodes[0].cluster_health().await.can_stop(id(1)).is_ok()).await;
    stop(nodes).await;
}
