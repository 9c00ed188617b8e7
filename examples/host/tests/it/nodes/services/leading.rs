//! The leader's job follows the leader policy.

use raft_host::LeaderPolicy;
use tokio::sync::watch;

use super::machines::{Durable, InMemory};
use super::*;

async fn hang_and_recover<M: Kind>() {
    let (site, mut nodes) = (Site::new(3), Vec::new());
    let (started, mut runs_on) = watch::channel(0);
    for number in 1..=3 {
        let policy = LeaderPolicy::new().priority((number == 1).into()).return_after(Duration::ZERO);
        let builder = crate::builder(Options { election_ticks: 50, ..site.options(number) });
        let machine = M::at(&site.places[number - 1]);
        let node = builder.forwarding(true).leader_policy(policy).start(machine).await.unwrap();
        nodes.push(node.clone());
        let started = started.clone();
        let job = move |_| {
            started.send_replace(number);
            std::future::pending::<()>()
        };
        tokio::spawn(async move { node.while_leading(job).await });
    }
    soon(runs_on.wait_for(|number| *number == 1)).await.unwrap();
    site.places[0].applying.set_closed(true);
    until("a write", async || nodes[1].write("+1").await.is_ok()).await;
    soon(runs_on.wait_for(|number| *number != 1)).await.unwrap();
    site.places[0].applying.set_closed(false);
    soon(runs_on.wait_for(|number| *number == 1)).await.unwrap();
    stop(nodes).await;
}

#[tokio::test]
async fn the_job_leaves_a_preferred_node_while_its_machine_hangs() {
    tokio::join!(hang_and_recover::<InMemory>(), hang_and_recover::<Durable>());
}
