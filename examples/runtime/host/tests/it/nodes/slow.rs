//! The service's code takes as long as it likes, and consensus continues.

use std::sync::Arc;

use tokio::task::{JoinSet, spawn_blocking};

use super::*;
use crate::machines::Gate;

/// Shows that the first two nodes replicate, acknowledge, answer heartbeats and vote.
async fn the_third_node_is_served<M: Kind>(nodes: &[Host<M>]) {
    for _ in 0..30 {
        soon(nodes[2].write("+1")).await.unwrap();
    }
    nodes[2].confirm(Linearizable).await.unwrap();
    nodes[2].transfer(Some(id(3)), deadline()).await.unwrap();
    soon(nodes[2].write("+1")).await.unwrap();
}

async fn converge<M: Kind>(nodes: Vec<Host<M>>, count: u64) {
    for node in &nodes {
        has_count(node, count).await;
    }
    stop(nodes).await;
}

async fn stall_commands<M: Kind>() {
    let (site, nodes) = cluster::<M>(3).await;
    let gates = [&site.places[0].applying, &site.places[1].applying];
    gates.iter().for_each(|gate| gate.set_closed(true));
    soon(nodes[2].write("+1")).await.unwrap();
    until("the command", async || gates.iter().all(|gate| gate.waiting() == 1)).await;
    the_third_node_is_served(&nodes).await;

    // These wait for their check, but not on this thread.
    let [refused, accepted] = ["-1", "+1"].map(|command| {
        let node = nodes[1].clone();
        tokio::spawn(async move { node.write(command).await })
    });
    assert!(status(&nodes[1]).await.applied < status(&nodes[2]).await.applied);
    assert!(!refused.is_finished() && gates.iter().all(|gate| gate.waiting() == 1));
    gates.iter().for_each(|gate| gate.set_closed(false));
    assert!(matches!(refused.await.unwrap(), Err(WriteError::Refused(_))));
    assert_eq!(accepted.await.unwrap(), Ok(33));
    converge(nodes, 33).await;
}

#[tokio::test]
async fn a_slow_command_delays_no_message() {
    stall_commands::<InMemory>().await;
    stall_commands::<Durable>().await;
}

#[tokio::test]
async fn a_command_that_hangs_in_the_event_loop_stops_no_other_group() {
    let place = Place::default();
    let gate = &place.applying_in_loop;
    gate.set_closed(true);
    // The loop leaves a command to the pool if a tick is near, or if earlier ones were slow.
    let (_site, node, hanging) = soon(async {
        loop {
            let site = Site::new(1).await;
            let node = site.settings(1).start(InMemory::at(&place)).await.unwrap();
            let group = node.group(GroupId(1), [id(1)], InMemory::at(&place)).await.unwrap();
            group.ready().await.unwrap();
            let write = tokio::spawn(async move { group.write("+1").await });
            until("the command", async || write.is_finished() || gate.waiting() == 1).await;
            if !write.is_finished() {
                break (site, node, write);
            }
            node.stop().await.unwrap();
        }
    })
    .await;
    for _ in 0..30 {
        soon(node.write("+1")).await.unwrap();
    }
    assert_eq!(gate.waiting(), 1, "without a standby thread, the loop applies nothing");
    gate.set_closed(false);
    hanging.await.unwrap().unwrap();
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_slow_query_delays_no_message() {
    let (_site, nodes) = cluster::<InMemory>(3).await;
    let gate = Arc::new(Gate::default());
    gate.set_closed(true);
    let queries = [0, 1].map(|at| {
        let (node, gate) = (nodes[at].clone(), gate.clone());
        spawn_blocking(move || node.read_stale(|_| gate.pass()))
    });
    until("the queries", async || gate.waiting() == 2).await;
    the_third_node_is_served(&nodes).await;
    assert_eq!(gate.waiting(), 2);
    gate.set_closed(false);
    for query in queries {
        query.await.unwrap();
    }
    converge(nodes, 31).await;
}

#[tokio::test]
async fn slow_groups_do_not_stop_another_one() {
    let (site, nodes) = cluster::<InMemory>(1).await;
    let slow = &site.places[1];
    slow.applying.set_closed(true);
    let mut writes = JoinSet::new();
    for group in 1..=40 {
        let group = nodes[0].group(GroupId(group), [id(1)], InMemory::at(slow)).await.unwrap();
        elect(std::slice::from_ref(&group)).await;
        writes.spawn(async move { group.write("+1").await });
    }
    until("the commands", async || slow.applying.waiting() == 40).await;
    assert_eq!(soon(nodes[0].write("+1")).await, Ok(1));
    assert!(writes.try_join_next().is_none());
    slow.applying.set_closed(false);
    assert_eq!(writes.join_all().await, vec![Ok(1); 40]);
    stop(nodes).await;
}

async fn panic_in_check<M: Kind>() {
    let (site, nodes) = cluster::<M>(1).await;
    let refusal = Err(WriteError::Refused("`check` panicked: a bug in check".to_owned()));
    assert_eq!(nodes[0].write("panic").await, refusal);
    let gate = &site.places[0].applying;
    gate.set_closed(true);
    let while_busy = async {
        until("the command", async || gate.waiting() == 1).await;
        tokio::join!(biased; nodes[0].write("panic"), async { gate.set_closed(false) }).0
    };
    assert_eq!(tokio::join!(nodes[0].write("+1"), while_busy), (Ok(1), refusal));
    assert_eq!(nodes[0].write("+1").await, Ok(2));
}

#[tokio::test]
async fn a_panic_in_check_is_a_refusal_on_an_idle_node_and_on_a_busy_one() {
    tokio::join!(panic_in_check::<InMemory>(), panic_in_check::<Durable>());
}
