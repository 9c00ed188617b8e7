//! Clients write more than the state machine can apply. raft-driver's tests check the rates.

use std::pin::Pin;
use std::task::{Context, Waker};

use raft_host::admin::Request;
use raft_host::{ReadError, WriteOptions};
use tokio::task::JoinSet;

use super::*;

async fn metrics(node: &Host<InMemory>) -> String {
    node.administer(Request::Metrics).await.map(|it| it.to_string()).unwrap_or_default()
}

#[tokio::test]
async fn a_write_that_never_left_the_queue_is_refused_and_an_urgent_one_goes_first() {
    let (site, nodes) = cluster::<InMemory>(1).await;
    let (node, gate) = (&nodes[0], &site.places[0].applying);
    let write = |options: WriteOptions| {
        let node = node.clone();
        tokio::spawn(async move { node.write_with("+1", options).await.map(|written| written.output) })
    };
    let patient = WriteOptions::new().deadline(deadline());
    gate.set_closed(true);
    let first = write(patient);
    until("the command", async || gate.waiting() == 1).await;
    let hasty = WriteOptions::new().deadline((Instant::now() + Duration::from_millis(300)).into());
    assert_eq!(write(hasty).await.unwrap(), Err(WriteError::Overloaded));
    until("the count", async || metrics(node).await.contains("raft_writes_overloaded_total 1")).await;

    let others = Vec::from_iter((0..20_000).map(|_| write(patient)));
    let urgent = write(patient.urgent(true));
    until("the queue", async || status(node).await.waiting_writes > 20_000).await;
    assert!(!metrics(node).await.contains("raft_writes_queued{group=\"0\"} 0"));
    gate.set_closed(false);
    assert_eq!(first.await.unwrap(), Ok(1));
    assert!(urgent.await.unwrap().unwrap() < 10_000);
    for other in others {
        other.await.unwrap().unwrap();
    }
    assert_eq!(node.write("+1").await, Ok(20_003));
}

/// The number of writes, and of reads, that one group may have in progress.
const MAX_REQUESTS: usize = 65_536;

/// Begins requests, and checks that all of them wait. They stay in progress until they are polled or dropped.
fn begin<F: Future>(count: usize, request: impl Fn() -> F) -> Vec<Pin<Box<F>>> {
    let mut requests = Vec::from_iter((0..count).map(|_| Box::pin(request())));
    let mut context = Context::from_waker(Waker::noop());
    assert!(requests.iter_mut().all(|request| request.as_mut().poll(&mut context).is_pending()));
    requests
}

#[tokio::test]
async fn a_group_refuses_only_the_requests_beyond_its_limit_and_only_while_they_last() {
    // The requests begin before there is a leader, so they all wait.
    let site = Site::new(2).await;
    let nodes = site.start_voters::<InMemory>().await;
    let node = &nodes[0];
    let (write, read) = (|| node.write("+1"), || node.read(Linearizable, InMemory::count));
    let (mut writes, mut reads) = (begin(MAX_REQUESTS, write), begin(MAX_REQUESTS, read));
    let is_full = async || {
        assert_eq!(write().await, Err(WriteError::Overloaded));
        assert_eq!(read().await, Err(ReadError::TooManyPending));
    };
    is_full().await;
    assert!(metrics(node).await.contains("raft_writes_overloaded_total 1"));

    establish(&nodes).await;
    is_full().await;
    assert_eq!(node.write_with("+1", WriteOptions::new().urgent(true)).await.map(|it| it.output), Ok(1));
    assert_eq!(node.read(Stale, InMemory::count).await, Ok(1));
    // The operator gets through.
    node.groups().await.unwrap();
    node.backup(Linearizable, std::io::sink(), |_| ()).await.unwrap();
    node.administer(Request::SetMember(site.member(2, true))).await.unwrap();

    // The last requests below the limit succeed, and each makes room for another.
    assert_eq!((writes.pop().unwrap().await, reads.pop().unwrap().await), (Ok(2), Ok(2)));
    assert_eq!((write().await, read().await), (Ok(3), Ok(3)));
    let last = (begin(1, write), begin(1, read));
    is_full().await;
    // Callers that give up free their share too.
    drop((writes, reads));
    assert!(write().await.is_ok() && read().await.is_ok());
    drop(last);
    stop(nodes.clone()).await;
}

async fn interrupt_backlog<M: Kind>() {
    let site = Site::new(3).await.with(|it| {
        steady(it);
        it.snapshot_every = 100_000;
    });
    let (mut nodes, gate) = (site.run::<M>().await, &site.places[2].applying);
    stop(nodes.pop()).await;
    let writes =
        (0..1_000).map(|_| nodes[0].clone()).map(|node| async move { node.write("+1").await.unwrap() });
    JoinSet::from_iter(writes).join_all().await;
    gate.millis.store(200, SeqCst);
    let late = site.start::<M>(3).await;
    until("a part", async || {
        late.read_with(raft_host::ReadOptions::new(Stale).allow_incomplete(true), M::count)
            .await
            .is_ok_and(|count| count > 0)
    })
    .await;
    soon(late.stop()).await.unwrap();
    assert!(late.read_stale(M::count) < 1_000);
    gate.millis.store(0, SeqCst);
    nodes.push(site.start::<M>(3).await);
    assert_eq!(soon(nodes[2].write("+1")).await, Ok(1_001));
    stop(nodes).await;
}

#[tokio::test]
async fn a_backlog_delays_neither_a_stale_read_nor_a_stop() {
    tokio::join!(interrupt_backlog::<InMemory>(), interrupt_backlog::<Durable>());
}
