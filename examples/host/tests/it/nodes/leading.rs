//! The leader's job follows the leader policy.

use raft_host::LeaderPolicy;
use tokio::sync::watch;
use tokio::time::timeout;

use super::*;

async fn hang_and_recover<M: Kind>() {
    let site = Site::new(3).await.with(|it| {
        // A machine that is restored from a snapshot loses its gate.
        (it.election_ticks, it.snapshot_every) = (50, 10_000);
        it.leader_policy = LeaderPolicy::new().priority((it.id == 1).into()).return_after(Duration::ZERO);
    });
    let nodes = site.start_voters::<M>().await;
    let (started, runs_on) = watch::channel(0);
    for (number, node) in (1..).zip(nodes.clone()) {
        let started = started.clone();
        let job = move |_| {
            started.send_replace(number);
            std::future::pending::<()>()
        };
        tokio::spawn(async move { node.while_leading(job).await });
    }
    // A busy machine can get the disk of node 1 rated slow, and only writes change that rating.
    let on_first = async || {
        let _ = nodes[1].write("+1").await;
        timeout(Duration::from_secs(1), runs_on.clone().wait_for(|number| *number == 1)).await.is_ok()
    };
    until("the job on node 1", &on_first).await;
    site.places[0].applying.set_closed(true);
    count_to(&nodes[1], 1).await;
    until("the job on another node", async || *runs_on.borrow() != 1).await;
    site.places[0].applying.set_closed(false);
    until("the job's return", &on_first).await;
    stop(nodes).await;
}

#[tokio::test]
async fn the_job_leaves_a_preferred_node_while_its_machine_hangs() {
    tokio::join!(hang_and_recover::<InMemory>(), hang_and_recover::<Durable>());
}
