//! Writes and calls on a follower.

use raft_host::{Bytes, LinkFault, LinkFaults, WriteOptions};
use tokio::task::JoinSet;

use super::*;

#[tokio::test]
async fn ten_thousand_writers_on_distant_nodes_each_see_their_own_write() {
    let (_site, nodes) = cluster::<InMemory>(3).await;
    let links = (1..=3).flat_map(|from| (1..=3).map(move |to| (id(from), id(to))));
    let faults: LinkFaults = links.map(|link| (link, LinkFault::Delay(Duration::from_millis(10)))).collect();
    nodes.iter().for_each(|node| node.set_link_faults(faults.clone()));
    let mut writers = JoinSet::new();
    for number in 0..10_000 {
        let node = nodes[number % 3].clone();
        writers.spawn(async move {
            let count = node.write("+1").await;
            assert!(count.iter().all(|count| node.read_stale(InMemory::count) >= *count));
            count
        });
    }
    let outcomes = writers.join_all().await;
    // A follower that the leader's snapshots overtake can't know the outcome.
    let mut counts: Vec<u64> = outcomes.iter().flatten().copied().collect();
    assert!(outcomes.iter().all(|outcome| matches!(outcome, Ok(_) | Err(WriteError::Unknown(_)))));
    let known = counts.len();
    counts.sort_unstable();
    counts.dedup();
    assert!(counts.len() == known && known > 5_000, "{} of {known} counts differ", counts.len());
    assert_eq!(nodes[0].write("+1").await, Ok(10_001));
    stop(nodes).await;
}

/// Lets the nodes campaign in turn whenever none of them leads, until the condition holds. A late campaign
/// can depose the winner of another.
async fn keep_led<M: Machine>(nodes: &[Host<M>], is_done: impl Fn() -> bool) {
    let (mut pause, start) = (Duration::from_millis(50), Instant::now());
    for node in nodes.iter().cycle().take_while(|_| !is_done()) {
        assert!(start.elapsed() < LIMIT, "no leader lasts");
        if nodes.iter().all(|node| node.view().role != RoleKind::Leader) {
            let _ = node.campaign().await;
            pause = pause * 3 / 2;
        }
        tokio::time::sleep(pause).await;
    }
}

#[tokio::test]
async fn writes_that_a_dead_leader_never_got_end_with_the_next_leader() {
    let (_site, mut nodes) = cluster::<InMemory>(3).await;
    nodes[1].set_link_faults([((id(2), id(1)), LinkFault::Cut)].into());
    let (first, second) = (nodes[1].clone(), nodes[1].clone());
    let single =
        tokio::spawn(async move { first.write_with("+1", WriteOptions::new().single_attempt(true)).await });
    let retried = tokio::spawn(async move { second.write("+1").await });
    until("the writes", async || status(&nodes[1]).await.waiting_writes == 2).await;
    stop([nodes.remove(0)]).await;
    keep_led(&nodes, || single.is_finished() && retried.is_finished()).await;
    assert!(matches!(single.await.unwrap(), Err(WriteError::Superseded { .. })));
    assert_eq!(retried.await.unwrap(), Ok(1));
    assert!(nodes.iter().all(|node| node.read_stale(InMemory::count) <= 1));
    stop(nodes).await;
}

#[tokio::test]
async fn a_call_reaches_the_service_on_the_leader() {
    let (_site, nodes) = cluster::<InMemory>(3).await;
    assert!(matches!(nodes[1].call_leader("early").await, Err(AdminError::NotDone(_))));
    let mut services = JoinSet::new();
    for (number, mut calls) in (1..).zip(nodes.iter().map(Host::calls)) {
        services.spawn(async move {
            while let Some(call) = calls.next().await {
                let reply = format!("{} from {} to {number}", call.request().len(), call.caller());
                if call.request() != "drop" {
                    call.reply(reply);
                }
            }
        });
    }
    assert_eq!(nodes[0].call_leader("").await, Ok(Bytes::from("0 from 1 to 1")));
    assert_eq!(nodes[1].call_leader(vec![0; 1 << 20]).await, Ok(Bytes::from("1048576 from 2 to 1")));
    assert!(matches!(nodes[1].call_leader(vec![0; (1 << 20) + 1]).await, Err(AdminError::Refused(_))));
    assert!(matches!(nodes[1].call_leader("drop").await, Err(AdminError::Unknown(_))));
    nodes[0].transfer(Some(id(3)), deadline()).await.unwrap();
    assert_eq!(nodes[1].call_leader("x").await, Ok(Bytes::from("1 from 2 to 3")));
    stop(nodes).await;
    soon(services.join_all()).await;
}
