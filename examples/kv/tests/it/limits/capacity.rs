//! The numbers of leases, watches and calls that a node holds.

use std::time::Duration;

use bytes::BufMut;
use raft_etcd::Code;
use raft_etcd::hub::{MAX_WATCH_MEMORY, WATCH_OVERHEAD};
use raft_etcd::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseLeasesRequest, LeaseLeasesResponse, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse, RangeResponse, RequestUnion, WatchCreateRequest, WatchRequest, WatchResponse,
};
use raft_host::Settings;
use raft_kv_store::machine::Machine;

use super::{Capped, MIB, fill, list, retry, write};
use crate::grpc::{Call, Grpc};

/// Returns one server that may use this many MiB.
fn server(memory: usize, flags: &[&str]) -> Capped {
    Capped::with_memory(1, memory, &[flags, &["--request-timeout-ms", "60000"]].concat())
}

/// Returns a store with the leases from 1 to `count`, which have no deadlines.
fn with_leases(count: i64) -> Machine {
    let mut snapshot = b"RKVSTATE\x05\0\0\0\0\0\0\0\0".to_vec();
    for (kind, first, second) in
        [(b'r', 1, -1), (b't', 1, 0)].into_iter().chain((1..=count).map(|id| (b'l', id, 1 << 30)))
    {
        snapshot.put_u8(kind);
        snapshot.put_i64_le(first);
        snapshot.put_i64_le(second);
    }
    snapshot.put_u8(b'e');
    snapshot.put_bytes(0, 16);
    Machine::restore(snapshot.as_slice()).unwrap()
}

/// Starts the server with this state.
fn seed(servers: &mut Capped, machine: Machine) {
    let (tick, dir) = (Duration::from_millis(10), &servers.cluster.nodes[0].dir);
    let mut settings = Settings::new(1, dir, [(1, servers.cluster.nodes[0].raft.to_string())]);
    (settings.cluster, settings.tick, settings.snapshot_every) = ("raft-kv".to_owned(), tick, 1);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let node = settings.start(machine).await.unwrap();
        while node.inspect().await.unwrap().status.snapshot == 0 {
            tokio::time::sleep(tick).await;
        }
        node.stop().await.unwrap();
    });
    servers.cluster.start_all();
    servers.cluster.leader();
}

#[test]
fn no_lease_is_granted_beyond_a_million() {
    let mut servers = server(600, &[]);
    seed(&mut servers, with_leases(999_999));
    let client = servers.connect();
    let grant =
        || client.call::<LeaseGrantResponse>("Lease/LeaseGrant", &LeaseGrantRequest { id: 0, ttl: 60_000 });
    grant().unwrap();
    assert!(grant().unwrap_err().is(Code::ResourceExhausted));
    servers.assert_alive();
}

#[test]
fn watches_beyond_their_memory_are_cancelled() {
    let mut servers = server(900, &[]);
    servers.cluster.start_all();
    servers.cluster.leader();
    let client = servers.connect();
    write(&client, "enabled", 0);
    let create = WatchCreateRequest { key: vec![b'k'; MIB].into(), ..WatchCreateRequest::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut stream = client.open("Watch/Watch");
    let is_created = |_: &usize| {
        stream.send(&request);
        !stream.next::<WatchResponse>().unwrap().canceled
    };
    assert_eq!((0..1_000).take_while(is_created).count(), MAX_WATCH_MEMORY / (2 * MIB + WATCH_OVERHEAD));
    servers.assert_alive();
}

#[test]
fn calls_beyond_100_000_are_refused() {
    let mut servers = server(2 << 10, &[]);
    servers.cluster.start_all();
    servers.cluster.leader();
    write(&servers.connect(), "enabled", 0);
    let open = |_| {
        let client = servers.connect();
        write(&client, "k/0", 0);
        let calls: Vec<Call> = (0..10_000).map(|_| client.open("Watch/Watch")).collect();
        (calls, client)
    };
    let clients: Vec<(Vec<Call>, Grpc)> = (0..10).map(open).collect();
    crate::harness::wait_until("all streams are open", || servers.metric("raft_kv_watch_streams") == 100_000);
    let refused = servers.connect().call::<RangeResponse>("KV/Range", &list()).unwrap_err();
    assert!(refused.is(Code::Unavailable), "{refused:?}");
    drop(clients);
    servers.assert_alive();
}

#[test]
fn long_lists_of_leases_and_of_their_keys_are_complete() {
    let mut servers = server(600, &[]);
    seed(&mut servers, with_leases(10_000));
    let client = servers.connect();
    write(&client, "k/without", 0);
    fill(&client, 4_500, 1, 7);
    let listed: LeaseLeasesResponse = retry(|| client.call("Lease/LeaseLeases", &LeaseLeasesRequest {}));
    assert!(listed.leases.iter().map(|lease| lease.id).eq(1..=10_000));
    let request = LeaseTimeToLiveRequest { id: 7, keys: true };
    let lease: LeaseTimeToLiveResponse = retry(|| client.call("Lease/LeaseTimeToLive", &request));
    assert_eq!(lease.keys.len(), 4_500);
}
