//! The leader's job writes only in its term.

use raft_host::{Term, WriteError, WriteOptions};
use tokio::sync::watch;

use super::*;

#[tokio::test]
async fn the_handle_of_a_job_writes_only_in_its_term_and_binds_only_its_group() {
    let (_site, nodes) = cluster::<InMemory>(3).await;
    let job = soon(nodes[0].while_leading(|job, _| async { job })).await.unwrap();
    assert_eq!(job.write("+1").await, Ok(1));
    let others = super::groups::open(&[nodes[1].clone(), job.clone()], 7, &[1, 2]).await;
    elect(&others).await;
    for leader in [2, 1] {
        nodes[0].transfer(Some(id(leader)), deadline()).await.unwrap();
        assert_eq!(job.clone().write("+1").await, Err(WriteError::Deposed));
    }
    assert_eq!((nodes[0].write("+1").await, others[1].write("+1").await), (Ok(2), Ok(1)));
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_returns_the_errors_of_its_writes_outlasts_changes_of_the_leader() {
    let (_site, nodes) = cluster::<InMemory>(3).await;
    let (wrote, mut last_term) = watch::channel(Term::ZERO);
    let job = move |job: Host<InMemory>, term| {
        let wrote = wrote.clone();
        async move {
            loop {
                match job.write_with("+1", WriteOptions::new()).await {
                    Ok(written) => assert_eq!(written.term, term),
                    Err(error) => return error,
                }
                wrote.send_replace(term);
            }
        }
    };
    let node = nodes[0].clone();
    let mut running = tokio::spawn(async move { node.while_leading(job).await });
    for _ in 0..10 {
        for leader in [2, 1] {
            nodes[0].transfer(Some(id(leader)), deadline()).await.unwrap();
        }
        let term = nodes[0].view().term;
        tokio::select! {
            ended = &mut running => panic!("the job has ended: {ended:?}"),
            _ = soon(last_term.wait_for(|last| *last >= term)) => {}
        }
    }
    running.abort();
    stop(nodes).await;
}
