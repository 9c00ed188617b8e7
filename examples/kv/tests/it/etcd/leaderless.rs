//! Checks the calls to a node that has no leader or was removed: clients must learn that they should move on.

use std::time::{Duration, Instant};

use raft_etcd::messages::{
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, RangeResponse, Request, TxnResponse,
};

use super::calls::{local_range, range, txn, watch_from, with_first};
use super::client::retry;
use super::servers::{ADMIN, Servers};
use crate::grpc::{Code, Status};
use crate::harness::{Cluster, STEADY, request, wait_for, wait_until};

fn is_no_leader(status: &Status) -> bool {
    (status.code(), status.message()) == (Code::Unavailable, "etcdserver: no leader")
}

/// Checks that a call is refused for lack of a leader, and long before the request timeout. A busy machine
/// gets several attempts at the latter.
fn is_refused_at_once(what: &str, call: impl Fn() -> Option<Status>) {
    let is_quick = (0..3).any(|_| {
        let start = Instant::now();
        let error = call();
        assert!(error.as_ref().is_some_and(is_no_leader), "{what}: {error:?}");
        start.elapsed() < Duration::from_secs(1)
    });
    assert!(is_quick, "{what} is refused too slowly");
}

/// Kills all nodes but the first, and waits until it knows no leader.
fn lose_majority(servers: &mut Servers) {
    servers.cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    wait_until("the node knows no leader", || servers.clients[0].status().is_ok_and(|it| it.leader == 0));
}

#[test]
fn without_a_leader_calls_that_require_one_are_refused_and_their_streams_end() {
    let mut servers = Servers::start(2, &[]);
    let (plain, strict) = (servers.clients[0].clone(), servers.clients[0].with("hasleader", "true"));
    plain.grant(1, 600);
    let mut patient = plain.watch(&watch_from("k", 0));
    let (mut watch, (mut renewals, _)) = (strict.watch(&watch_from("k", 0)), strict.keep_alive(1));
    lose_majority(&mut servers);

    let read = |request| strict.attempt::<_, RangeResponse>("KV/Range", request).err();
    is_refused_at_once("a put", || strict.try_put("other", "v").err());
    is_refused_at_once("a read", || read(range("k")));
    is_refused_at_once("a serializable read", || read(local_range("k")));
    is_refused_at_once("a watch", || strict.try_watch(watch_from("k", 0)).err());
    is_refused_at_once("a renewal", || strict.try_keep_alive(1).and_then(with_first).err());
    for (name, header) in [("watch", "hasleader"), ("lease/keepalive", "grpc-metadata-hasleader")] {
        let headers = [("authorization", ADMIN), (header, "true")];
        let refused = request(servers.addrs[0], "POST", &format!("/v3/{name}"), &headers, b"{}").unwrap();
        assert!(refused.status == 503 && refused.text().contains("no leader"), "{name}: {refused:?}");
    }

    // Streams end after 3 s. The rest is for a busy machine.
    let limit = Duration::from_secs(10);
    assert!(is_no_leader(&watch.next_within(limit).expect("the watch stays open").unwrap_err()));
    assert!(is_no_leader(&renewals.next_within(limit).expect("the renewals stay open").unwrap_err()));

    servers.cluster.nodes[1].start();
    let created = strict.create("k");
    assert_eq!(patient.revisions_up_to(created, created), [created], "other streams outlast the election");
}

#[test]
fn without_a_leader_only_transactions_of_serializable_reads_succeed() {
    let mut servers = Servers::start(2, &["--request-timeout-ms", "1000"]);
    let client = servers.clients[0].clone();
    client.create("k");
    lose_majority(&mut servers);

    let (local, linearizable) = (Request::RequestRange(local_range("k")), Request::RequestRange(range("k")));
    let run = |second| client.attempt::<_, TxnResponse>("KV/Txn", txn([local.clone(), second]));
    assert_eq!(retry("serializable reads succeed", || run(local.clone())).unwrap().responses.len(), 2);
    assert_eq!(run(linearizable).unwrap_err().code(), Code::Unavailable);
    // A JSON stream reports its first error with the HTTP status.
    let headers = [("authorization", ADMIN)];
    let refused = request(servers.addrs[0], "POST", "/v3/lease/keepalive", &headers, br#"{"ID":1}"#).unwrap();
    assert_eq!(refused.status, 503, "{}", refused.text());
    assert_eq!(refused.json()["code"], Code::Unavailable as i32);
}

/// Removes a follower that has open streams, and checks them. Returns `None` if the node hasn't learnt of its
/// removal, which an election can prevent.
fn remove_a_follower() -> Option<()> {
    let servers = Servers::start(3, &[]);
    let [leader, follower, _] = servers.roles();
    let (client, id) = (&servers.clients[follower], servers.cluster.nodes[follower].id);
    client.grant(1, 600);
    let (mut watch, (mut renewals, _)) = (client.watch(&watch_from("k", 0)), client.keep_alive(1));
    servers.administer(leader, "DELETE", &format!("/members/{id}"), "");
    let knows = wait_for("the node learns of its removal or loses its leader", || {
        let status = servers.administer(follower, "GET", "/status", "").json();
        let is_removed = !status["conf_state"]["voters"].as_array().unwrap().contains(&id.into());
        (is_removed || status["leader"].is_null()).then_some(is_removed)
    });
    knows.then(|| {
        assert_eq!(watch.next().unwrap_err().code(), Code::Unavailable);
        assert_eq!(renewals.next().unwrap_err().code(), Code::Unavailable);
        assert_eq!(client.try_watch(watch_from("k", 0)).err().unwrap().code(), Code::Unavailable);
        assert_eq!(client.try_keep_alive(1).and_then(with_first).err().unwrap().code(), Code::Unavailable);
    })
}

#[test]
fn a_removed_node_ends_its_streams_and_refuses_new_ones() {
    wait_for("a node learns of its removal", remove_a_follower);
}

#[test]
fn a_write_in_flight_waits_for_the_next_leader() {
    let mut servers = Servers::start(3, &["--request-timeout-ms", "60000"]);
    let [leader, first, second] = servers.roles();
    let client = servers.clients[leader].clone();
    let mut watch = client.with("hasleader", "true").watch(&watch_from("other", 0));
    [first, second].into_iter().for_each(|at| servers.cluster.nodes[at].kill());
    let put = std::thread::spawn(move || client.try_put("k", "v").map(drop));
    // The stream ends after two seconds without a leader.
    assert!(is_no_leader(&watch.next().unwrap_err()));
    servers.cluster.nodes[first].start();
    put.join().unwrap().unwrap();
}

#[test]
fn a_call_ends_by_its_clients_deadline() {
    let mut servers = Servers::start(2, &["--request-timeout-ms", "60000"]);
    servers.clients[0].grant(1, 600);
    lose_majority(&mut servers);
    // This client only states its deadline. It would wait for the server's.
    let (hasty, start) = (servers.clients[0].with("grpc-timeout", "200m"), Instant::now());
    assert_exceeds_deadline(|| hasty.try_put("k", "v").err());
    assert_exceeds_deadline(|| hasty.attempt::<_, RangeResponse>("KV/Range", range("k")).err());
    let lease = LeaseTimeToLiveRequest { id: 1, keys: false };
    assert_exceeds_deadline(|| {
        hasty.attempt::<_, LeaseTimeToLiveResponse>("Lease/LeaseTimeToLive", lease).err()
    });
    let headers = [("authorization", ADMIN), ("grpc-timeout", "200m")];
    let json = request(servers.addrs[0], "POST", "/v3/kv/range", &headers, br#"{"key":"aw=="}"#).unwrap();
    assert_eq!((json.status, &json.json()["code"]), (504, &4.into()));
    assert!(start.elapsed() < Duration::from_secs(30));
}

/// Checks that a call ends with `DEADLINE_EXCEEDED`, and not before its 200 ms are over.
#[track_caller]
fn assert_exceeds_deadline(call: impl FnOnce() -> Option<Status>) {
    let (start, status) = (Instant::now(), call().expect("the call fails"));
    assert_eq!(status.message(), "context deadline exceeded");
    assert!(start.elapsed() >= Duration::from_millis(200));
}

#[test]
fn a_slow_write_exceeds_its_clients_deadline_and_does_not_blame_the_leader() {
    let mut servers = Servers::start(2, &["--request-timeout-ms", "60000"]);
    let leader = servers.leader_among(&[0, 1]);
    servers.clients[leader].create("k");
    servers.cluster.nodes[1 - leader].pause();
    let hasty = servers.clients[leader].with("grpc-timeout", "200m");
    assert_exceeds_deadline(|| hasty.try_put("k", "v").err());
}

#[test]
fn an_empty_node_that_has_a_leader_says_that_it_lacks_the_data() {
    let mut cluster = Cluster::new(3, &[&STEADY[..], &["--request-timeout-ms", "300"]].concat());
    let etcd = cluster.serve_etcd()[2];
    cluster.start_led_by_first();
    cluster.nodes[0].write("/kv/k", "v");
    cluster.nodes[2].kill();
    cluster.nodes[2].wipe();
    // The leader sends heartbeats, and never learns that the node needs its data.
    cluster.nodes[0].inject(r#"{"links": [{"kind": "cut", "from": 3, "to": 1}]}"#);
    wait_until("the link is cut", || cluster.nodes[0].get("/faults").unwrap().text().contains("cut"));
    cluster.nodes[2].start();
    let node = &cluster.nodes[2];
    node.wait_status("the node knows its leader", |status| status["leader"] == 1);
    for (addr, method, target, body) in [
        (node.http, "PUT", "/kv/k", "v"),
        (node.http, "GET", "/kv/k", ""),
        (etcd, "POST", "/v3/kv/put", r#"{"key":"aw=="}"#),
        (etcd, "POST", "/v3/kv/range", r#"{"key":"aw=="}"#),
    ] {
        let response = request(addr, method, target, &[], body.as_bytes()).unwrap();
        let (status, text) = (response.status, response.text());
        assert!(status == 503 && text.contains("doesn't have the data yet"), "{method} {target}: {text}");
    }
    let health = node.get("/health").unwrap().json();
    assert_eq!(health["problems"][0]["kind"], "catching_up", "{health}");
}
