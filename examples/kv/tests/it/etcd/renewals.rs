//! Checks that renewals get through while nodes are slow.

use std::time::{Duration, Instant};

use raft_etcd::messages::LeaseKeepAliveRequest;

use super::client::Client;
use crate::harness::{Cluster, Node, STEADY, request, wait_until};

/// Starts a cluster that its first node leads, and in which no request times out.
fn start(count: u64) -> (Cluster, Vec<Client>) {
    let mut cluster = Cluster::new(count, &[&STEADY[..], &["--request-timeout-ms", "60000"]].concat());
    let clients: Vec<Client> = cluster.serve_etcd().into_iter().map(Client::new).collect();
    cluster.start_led_by_first();
    for (id, client) in (1..).zip(&clients) {
        client.grant(id, 600 + id);
    }
    (cluster, clients)
}

fn hang(node: &mut Node) {
    node.inject(r#"{"hang": 600000}"#);
    wait_until("the node applies nothing", || {
        request(node.http, "PUT", "/kv/k", &[("x-raft-timeout-ms", "300")], b"v").unwrap().status >= 500
    });
}

fn last_index(node: &Node) -> u64 {
    node.wait_status("the status", |_| true)["last"].as_u64().unwrap()
}

#[test]
fn a_follower_that_applies_nothing_returns_the_results_of_the_leader() {
    let (mut cluster, clients) = start(3);
    hang(&mut cluster.nodes[1]);
    let revision = clients[0].create("unapplied");
    // These streams share calls to the leader.
    let streams = [1, 9, 3].map(|id| clients[1].try_keep_alive(id).unwrap());
    for (mut stream, expected) in streams.into_iter().zip([(1, 601), (9, 0), (3, 603)]) {
        stream.send(LeaseKeepAliveRequest { id: 2 });
        for expected in [expected, (2, 602)] {
            let response = stream.next().unwrap();
            assert_eq!((response.id, response.ttl), expected);
            assert!(response.header.unwrap().revision >= revision);
        }
    }
}

#[test]
fn renewals_do_not_wait_for_earlier_ones_and_are_confirmed_only_once_committed() {
    let (mut cluster, clients) = start(2);
    cluster.nodes[1].pause();
    let (leader, mut stream) = (&cluster.nodes[0], clients[0].try_keep_alive(1).unwrap());
    // The first renewal and a tick of the leases' clock can account for two of these entries.
    let ids = [2, 9, 1, 2];
    for id in ids {
        let before = last_index(leader);
        stream.send(LeaseKeepAliveRequest { id });
        wait_until("the renewal is in the log", || last_index(leader) > before);
    }
    assert!(stream.next_within(Duration::from_millis(300)).is_none(), "nothing is committed");
    cluster.nodes[1].resume();
    assert_eq!([(); 5].map(|()| stream.next().unwrap().ttl), [601, 602, 0, 601, 602]);
}

#[test]
fn the_renewals_of_many_streams_share_writes_and_get_their_own_results() {
    const STREAMS: i64 = 40;
    let (mut cluster, clients) = start(2);
    (3..=STREAMS).filter(|id| id % 4 != 0).for_each(|id| clients[0].grant(id, 600 + id));
    let mut streams: Vec<_> = (1..=STREAMS).map(|id| (id, clients[0].keep_alive(id).0)).collect();
    // Without a commit, each write stays in flight.
    cluster.nodes[1].pause();
    let (before, start) = (last_index(&cluster.nodes[0]), Instant::now());
    streams.iter().for_each(|(id, stream)| stream.send(LeaseKeepAliveRequest { id: *id }));
    wait_until("a renewal is in the log", || last_index(&cluster.nodes[0]) > before);
    cluster.nodes[1].resume();
    for (id, stream) in &mut streams {
        let response = stream.next().unwrap();
        assert_eq!((response.id, response.ttl), (*id, if *id % 4 == 0 { 0 } else { 600 + *id }));
    }
    // Overlapping writes begin 50 ms apart, so a stalled machine may have made one for each stream.
    let (writes, time) = (last_index(&cluster.nodes[0]) - before, start.elapsed());
    assert!(u128::from(writes) <= 10 + time.as_millis() / 50, "{writes} writes in {time:?}");
}
