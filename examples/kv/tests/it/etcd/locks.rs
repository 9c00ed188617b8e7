//! Checks the services `Lock` and `Election`. `fuzz/clients/etcd-client` compares them with etcd's.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use raft_etcd::messages::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, LeaseRevokeRequest,
    LeaseRevokeResponse, LockRequest, LockResponse, ProclaimRequest, ProclaimResponse, ResignRequest,
    ResignResponse,
};
use serde_json::json;

use super::calls::{range, revision, watch_from};
use super::client::{Client, Stream};
use super::servers::{ADMIN, Servers, WRITER};
use crate::grpc::Code;
use crate::harness::{signal, wait_until};

type Waiter = Stream<LockRequest, LockResponse>;

const EXPIRED: &str = "mutex: session is expired";

fn key(lease: i64) -> String {
    format!("lock/{lease:x}")
}

/// Asks for the lock with a lease, which is granted if necessary. Returns once the request is in the queue.
fn join(client: &Client, lease: i64) -> Waiter {
    client.grant(lease, 600);
    let (request, before) = (LockRequest { name: "lock".into(), lease }, client.get(&key(lease)));
    let waiter = client.stream("/v3lockpb.Lock/Lock", request).unwrap();
    wait_until("the waiter has written its key", || client.get(&key(lease)) != before);
    waiter
}

fn assert_waits(waiter: &mut Waiter) {
    let early = waiter.next_within(Duration::from_millis(20));
    assert!(early.is_none(), "{early:?}");
}

fn revoke(client: &Client, id: i64) {
    client.call::<_, LeaseRevokeResponse>("Lease/LeaseRevoke", &LeaseRevokeRequest { id }).unwrap();
}

#[test]
fn waiters_get_a_lock_in_order_unless_they_have_left() {
    let servers = Servers::start(1, &[]);
    let client = &servers.clients[0];
    let [mut first, cancelled, mut revoked, mut deleted, mut second, mut third] =
        [26, 25, 24, 23, 22, 21].map(|lease| join(client, lease));
    assert_eq!(first.next().unwrap().key, "lock/1a");

    drop(cancelled);
    wait_until("the cancelled waiter has left", || client.get(&key(25)).is_none());
    revoke(client, 24);
    client.delete(&key(23));
    for lost in [&mut revoked, &mut deleted] {
        assert_eq!(lost.next().unwrap_err().message(), EXPIRED);
    }
    assert_waits(&mut second);

    let released = client.delete(&key(26));
    assert_eq!(revision(second.next().unwrap().header), released);
    assert_waits(&mut third);
    revoke(client, 22);
    assert_eq!(third.next().unwrap().key, key(21));
    drop((second, third));
    assert_eq!(client.read(&range("lock/")).count, 1);
}

#[test]
fn a_waiter_leaves_with_its_connection_or_its_token() {
    let servers = Servers::start(1, &[]);
    let (client, addr) = (&servers.clients[0], servers.addrs[0]);
    let (_holder, mut withdrawn) = (join(client, 1), join(&client.with("token", WRITER), 2));
    client.grant(3, 600);
    let body = json!({ "name": super::text("lock"), "lease": 3 }).to_string();
    let head = format!("host: {addr}\r\nauthorization: {ADMIN}\r\ncontent-length: {}", body.len());
    let mut gateway = TcpStream::connect(addr).unwrap();
    write!(gateway, "POST /v3/lock/lock HTTP/1.1\r\n{head}\r\n\r\n{body}").unwrap();
    wait_until("the waiter has written its key", || client.get(&key(3)).is_some());
    drop(gateway);

    servers.withdraw_tokens();
    assert_eq!(withdrawn.next().unwrap_err().code(), Code::Unauthenticated);
    wait_until("both waiters have left", || client.read(&range("lock/")).count == 1);
}

#[test]
fn a_call_outlasts_a_late_commit_or_leaves_no_key() {
    let servers = Servers::start(2, &[]);
    let (client, other) = (&servers.clients[0], servers.cluster.nodes[1].pid());
    [1, 2].into_iter().for_each(|lease| client.grant(lease, 600));
    let mut watch = client.watch(&watch_from("free/", 0));
    signal("STOP", other);
    let [mut patient, cancelled]: [Waiter; 2] = [("lock", 1), ("free", 2)].map(|(name, lease)| {
        client.stream("/v3lockpb.Lock/Lock", LockRequest { name: name.into(), lease }).unwrap()
    });
    client.try_put("times out", "").unwrap_err();
    drop(cancelled);
    client.try_put("times out", "").unwrap_err();
    signal("CONT", other);
    match patient.next() {
        Ok(_) => drop(watch.next_within(Duration::from_secs(5))),
        // On a busy machine, the leader can be gone before the call.
        Err(error) => assert!(error.message().contains("no leader"), "{error}"),
    }
    wait_until("the cancelled call has left", || client.get("free/2").is_none());
}

#[test]
fn waiters_outlast_a_leader_and_a_compaction_but_not_their_node() {
    let mut servers = Servers::start(3, &[]);
    let [leader, follower, _] = servers.roles();
    let client = servers.clients[follower].clone();
    let [_holder, mut second, mut third] = [1, 2, 3].map(|lease| join(&client, lease));
    servers.restart(leader);
    client.create("other");
    client.compact(client.create("another"));
    assert_waits(&mut second);
    client.delete(&key(1));
    assert_eq!(second.next().unwrap().key, key(2));

    let id = servers.cluster.nodes[follower].id;
    servers.administer(leader, "DELETE", &format!("/members/{id}?force"), "");
    let error = third.next().unwrap_err();
    assert!(error.code() == Code::Unavailable && error.message().contains("removed"), "{error}");
    wait_until("the others have deleted its key", || servers.clients[leader].get(&key(3)).is_none());
    assert!(servers.clients[leader].get(&key(2)).is_some());
}

#[test]
fn a_node_that_stops_or_restarts_keeps_only_the_key_of_the_holder() {
    let mut servers = Servers::start(3, &[]);
    let other = servers.connect(1);
    let [mut holder, _killed] = [1, 2].map(|lease| join(&servers.clients[0], lease));
    holder.next().unwrap();
    servers.restart(0);
    wait_until("the waiter of the killed process has left", || other.get(&key(2)).is_none());

    let _stopped = join(&servers.connect(0), 3);
    // The deletion must take longer than the rest of the shutdown.
    servers.delay(0, 100);
    servers.cluster.nodes[0].stop();
    wait_until("the waiter of the stopped node has left", || other.get(&key(3)).is_none());
    assert!(other.get(&key(1)).is_some());
}

#[test]
fn cancelled_calls_with_unknown_outcomes_leave_no_key() {
    let servers = Servers::start(3, &["--request-timeout-ms", "1000"]);
    let [leader, follower, _] = servers.roles();
    let (client, deaf) = (&servers.clients[leader], &servers.clients[follower]);
    let [from, to] = [leader, follower].map(|node| servers.cluster.nodes[node].id);
    wait_until("both calls have written the key, and neither knows", || {
        client.grant(1, 600);
        client.delete(&key(1));
        assert_eq!(deaf.get(&key(1)), None);
        let cut = json!({ "do": "cut", "from": from, "to": to });
        servers.administer(leader, "POST", "/faults", &cut.to_string());
        let request = || LockRequest { name: "lock".into(), lease: 1 };
        let mut calls: [Waiter; 2] = [(); 2].map(|()| deaf.stream("/v3lockpb.Lock/Lock", request()).unwrap());
        let wait = calls.iter_mut().all(|call| call.next_within(Duration::from_secs(1)).is_none());
        drop(calls);
        // This follows the cancellations on the same connection.
        deaf.status().ok();
        let are_written = client.get(&key(1)).is_some_and(|kv| kv.version == 2);
        servers.heal(leader);
        wait && are_written
    });
    wait_until("the key is deleted", || client.get(&key(1)).is_none());
}

#[test]
fn a_node_that_lags_grants_no_lock_to_a_lease_that_has_ended() {
    const DELAY: Duration = Duration::from_millis(600);
    let servers = Servers::start(3, &[]);
    let [leader, follower, _] = servers.roles();
    let [_holder, mut waiter] = [1, 2].map(|lease| join(&servers.clients[follower], lease));
    let [from, to] = [leader, follower].map(|node| servers.cluster.nodes[node].id);
    let delay = json!({ "do": "delay", "from": from, "to": to, "ms": DELAY.as_millis() });
    servers.administer(leader, "POST", "/faults", &delay.to_string());
    let start = Instant::now();
    servers.clients[leader].delete(&key(1));
    // The follower must apply the two writes one after the other.
    assert!(waiter.next_within(DELAY / 4).is_none() || servers.roles()[0] != leader);
    revoke(&servers.clients[leader], 2);
    // On a busy machine, the lease may outlast the delay.
    if start.elapsed() < DELAY && servers.roles()[0] == leader {
        assert_eq!(waiter.next().unwrap_err().message(), EXPIRED);
    }
}

#[test]
fn an_observer_sees_each_leader_and_value() {
    let servers = Servers::start(1, &[]);
    let client = &servers.clients[0];
    let path = |method| format!("/v3electionpb.Election/{method}");
    let name = LeaderRequest { name: "vote".into() };
    let mut observer = client.stream::<_, LeaderResponse>(&path("Observe"), name.clone()).unwrap();
    let mut observed = || observer.next().unwrap().kv.unwrap().value;
    let leader = || client.call::<_, LeaderResponse>(&path("Leader"), &name);
    assert_eq!(leader().unwrap_err().message(), "election: no leader");
    let [mut first, mut lost, mut second] = [1, 2, 3].map(|lease| {
        client.grant(lease, 600);
        let request = CampaignRequest { name: "vote".into(), lease, value: lease.to_string().into() };
        let campaign = client.stream::<_, CampaignResponse>(&path("Campaign"), request).unwrap();
        wait_until("the candidate has a key", || client.get(&format!("vote/{lease}")).is_some());
        campaign
    });
    let first = first.next().unwrap().leader.map(|key| LeaderKey { lease: 0, ..key });
    assert_eq!(observed(), "1");
    let proclaim = |value: &'static str| {
        let request = ProclaimRequest { leader: first.clone(), value: value.into() };
        client.call::<_, ProclaimResponse>(&path("Proclaim"), &request)
    };
    assert!(proclaim("a").is_ok() && proclaim("b").is_ok());
    assert_eq!([observed(), observed(), leader().unwrap().kv.unwrap().value], ["a", "b", "b"]);
    assert_eq!(client.get("vote/1").unwrap().lease, 1);

    revoke(client, 2);
    assert_eq!(lost.next().unwrap_err().message(), "election: not leader");
    client.call::<_, ResignResponse>(&path("Resign"), &ResignRequest { leader: first.clone() }).unwrap();
    assert_eq!(second.next().unwrap().leader.unwrap().key, "vote/3");
    assert_eq!(observed(), "3");
    assert_eq!(proclaim("c").unwrap_err().message(), "election: not leader");
}
