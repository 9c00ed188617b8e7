//! Reads outlast elections and busy machines, and show no half-applied command.

use std::panic::{AssertUnwindSafe, catch_unwind};

use raft_host::{ReadError, ReadOptions};
use tokio::task::JoinSet;

use super::*;

#[tokio::test]
async fn no_read_fails_during_transfers() {
    let site = Site::new(3).await;
    let (nodes, mut readers) = (site.run::<InMemory>().await, JoinSet::new());
    for node in nodes.iter().cycle().take(9) {
        let node = node.clone();
        readers.spawn(async move { while node.read(Linearizable, InMemory::count).await.unwrap() < 6 {} });
    }
    for round in 1..=6 {
        let next = Some(id(1 + round % 3));
        until("the transfer", async || nodes[0].transfer(next, deadline()).await.is_ok()).await;
        let count = nodes[round % 3].write("+1").await.unwrap();
        assert_eq!(nodes[(round + 1) % 3].read(Linearizable, InMemory::count).await, Ok(count));
    }
    readers.join_all().await;
    stop(nodes).await;
}

#[tokio::test]
async fn a_single_attempt_does_not_wait_for_a_leader() {
    let site = Site::new(2).await;
    let nodes = site.start_voters::<InMemory>().await;
    let once = ReadOptions::new(Linearizable).single_attempt(true).deadline(deadline() + LIMIT);
    assert_eq!(soon(nodes[0].confirm_with(once)).await, Err(ReadError::NoLeader));
    elect(&nodes).await;
    until("a read", async || nodes[1].confirm_with(once).await.is_ok()).await;
}

#[tokio::test]
async fn a_read_that_is_no_longer_polled_stops_no_other() {
    let (_site, nodes) = cluster::<InMemory>(1).await;
    {
        let mut first = std::pin::pin!(nodes[0].confirm(Linearizable));
        assert!(std::future::poll_fn(|context| first.as_mut().poll(context).is_pending().into()).await);
        assert_eq!(nodes[0].confirm(Linearizable).await, Ok(()));
    }
    stop(nodes).await;
}

/// The runtime has one thread, so a blocked read would keep the gate closed.
async fn wait_for_a_batch<M: Kind>() {
    let site = Site::new(1).await;
    let (nodes, gate) = (site.run::<M>().await, &site.places[0].applying);
    gate.set_closed(true);
    let reads = async {
        until("the command", async || gate.waiting() == 1).await;
        let hasty = ReadOptions::new(Stale).deadline((Instant::now() + Duration::from_millis(30)).into());
        tokio::join!(nodes[0].read(Stale, M::count), async {
            assert_eq!(nodes[0].read_with(hasty, M::count).await, Err(ReadError::TimedOut));
            gate.set_closed(false);
        })
    };
    assert_eq!(tokio::join!(nodes[0].write("+1"), reads), (Ok(1), (Ok(1), ())));
    stop(nodes).await;
}

#[tokio::test]
async fn a_read_waits_for_a_batch_without_blocking() {
    wait_for_a_batch::<InMemory>().await;
    wait_for_a_batch::<Durable>().await;
}

#[tokio::test]
async fn after_a_panic_all_calls_fail_and_name_the_entry() {
    let site = Site::new(1).await;
    let node = site.run::<InMemory>().await.remove(0);
    site.places[0].is_full.store(true, SeqCst);
    assert!(matches!(node.write("+1").await, Err(WriteError::Unknown(_))));
    let (reason, index) = (soon(node.ended()).await.unwrap_err(), node.applied_index().next());
    assert!(reason.ends_with(&format!("panicked: the memory is full (entry {index})")), "{reason}");
    for consistency in [Stale, Linearizable] {
        assert_eq!(node.read(consistency, InMemory::count).await, Err(ReadError::MachineFailed { index }));
    }
    assert!(catch_unwind(AssertUnwindSafe(|| node.read_stale(InMemory::count))).is_err());
    assert!(node.backup(Stale, Vec::new(), |_| ()).await.is_err());
    assert_eq!(node.write("+1").await, Err(WriteError::MachineFailed(reason)));
}
