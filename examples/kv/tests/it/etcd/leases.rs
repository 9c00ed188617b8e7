//! Checks when leases end, and what the nodes say about their time.

use std::time::{Duration, Instant};

use raft_etcd::messages::{LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, LeaseRevokeResponse};

use super::client::Client;
use super::servers::{SHORT_LOG, Servers};
use super::uptime::Uptime;
use crate::harness::{wait_for, wait_until};

/// The seconds for which a lease may outlast its time while there is a leader.
const LATE: u64 = 2;

/// Grants a lease of 2 s with a key, and asks for its time until it has ended.
fn follow_to_its_end(client: &Client, id: i64) {
    let (key, promised) = (format!("key-{id}"), Instant::now() + Duration::from_secs(2));
    client.grant(id, 2);
    // On a busy machine, the lease may have ended already.
    let _ = client.attach(&key, id);
    let mut uptime = Uptime::default();
    wait_until("the lease has ended", || {
        let lived = uptime.measure(client);
        if client.time_to_live(id) == -1 {
            return true;
        }
        assert!(lived <= Duration::from_secs(2 + LATE), "a lease of 2 s exists after {lived:?}");
        false
    });
    let early = promised.saturating_duration_since(Instant::now());
    assert_eq!(client.get(&key), None, "the lease is reported dead, but its key exists");
    assert_eq!(early, Duration::ZERO, "the lease has ended early");
    assert_eq!(client.keep_alive(id).1.ttl, 0);
}

#[test]
fn a_lease_ends_on_time_and_together_with_its_keys() {
    let servers = Servers::start(3, &[]);
    let client = &servers.clients[0];
    // The deadline of a revoked lease must not end its successor with the same id.
    client.grant(9, 2);
    let _ = client.call::<_, LeaseRevokeResponse>("Lease/LeaseRevoke", &LeaseRevokeRequest { id: 9 });
    client.grant(9, 600);
    client.attach("successor", 9).unwrap();

    std::thread::scope(|scope| {
        for (id, client) in (1..).zip(&servers.clients) {
            scope.spawn(move || follow_to_its_end(client, id));
        }
    });
    assert!(client.get("successor").is_some());
}

#[test]
fn the_remaining_time_is_rounded_down() {
    let servers = Servers::start(1, &[]);
    let client = &servers.clients[0];
    // A busy machine can miss the last second of a lease, but not that of every lease.
    let is_zero_before_the_end = (1..=5).any(|id| {
        client.grant(id, 2);
        wait_for("the last second", || Some(client.time_to_live(id)).filter(|left| *left <= 0)) == 0
    });
    assert!(is_zero_before_the_end, "a lease in its last second has 0 s left");
}

/// A client of a lost cluster must not renew or revoke the lease of a client of its replacement.
#[test]
fn a_rebuilt_cluster_chooses_other_lease_ids() {
    let [old, new] = [(); 2].map(|()| {
        let servers = Servers::start(1, &[]);
        let request = LeaseGrantRequest { id: 0, ttl: 600 };
        [(); 10].map(|()| {
            servers.clients[0].call::<_, LeaseGrantResponse>("Lease/LeaseGrant", &request).unwrap().id
        })
    });
    assert!(new.iter().all(|id| !old.contains(id)), "{old:?}, {new:?}");
}

#[test]
fn leases_are_listed_by_their_remaining_time() {
    let servers = Servers::start(1, &[]);
    let client = &servers.clients[0];
    for (id, ttl) in [(1, 3_000), (2, 1_000), (3, 5_000), (4, 2_000), (5, 4_000), (6, 500)] {
        client.grant(id, ttl);
    }
    assert_eq!(client.leases(), [6, 2, 4, 1, 5, 3]);

    client.grant(7, 500);
    wait_until("time has passed", || client.time_to_live(7) <= 498);
    assert_eq!(client.keep_alive(6).1.ttl, 500);
    assert_eq!(client.leases(), [7, 6, 2, 4, 1, 5, 3]);
}

#[test]
fn a_lease_keeps_its_remaining_time_across_elections_and_restarts() {
    let mut servers = Servers::start(3, &SHORT_LOG);
    let [leader, follower, _] = servers.roles();
    let client = servers.clients[follower].clone();
    client.grant(1, 600);
    client.grant(2, 600);
    let left = wait_for("time has passed", || Some(client.time_to_live(1)).filter(|left| *left <= 595));
    let renewed = Instant::now();
    assert_eq!(client.keep_alive(2).1.ttl, 600);

    // Rounding and the steps of the lease clock can add a second.
    servers.cluster.nodes[leader].kill();
    assert!(client.time_to_live(1) <= left + 1, "the election has given the lease more time");

    // The last node can't lead alone. It runs for 4 s, so that a clock which counts them would show it.
    servers.cluster.nodes[follower].kill();
    let leaderless = Duration::from_secs(4);
    std::thread::sleep(leaderless);
    servers.restart(3 - leader - follower);
    servers.cluster.nodes[leader].start();
    servers.cluster.nodes[follower].start();
    assert!(client.time_to_live(1) <= left + 1, "the restart has given the lease more time");
    let after = client.time_to_live(2);
    let with_leader = (renewed.elapsed() - leaderless).as_secs().cast_signed();
    assert!(after >= 600 - with_leader - 2, "{after} s are left after at most {with_leader} s with a leader");
}
