//! Checks `--commit-on-followers`, with which a follower can acknowledge a write before its leader knows of
//! the commit.

use raft_etcd::messages::{LeaseRevokeRequest, LeaseRevokeResponse, RangeRequest, RangeResponse};

use super::calls::{local_range, range, watch_from};
use super::servers::Servers;
use crate::harness::wait_until;

/// Starts a cluster whose leader gets each acknowledgement late. Returns it with the leader and a follower.
fn with_late_leader() -> (Servers, usize, usize) {
    let servers = Servers::start(3, &["--commit-on-followers", "--election-ticks", "30"]);
    let [leader, follower, other] = servers.roles();
    servers.delay(follower, 100);
    servers.delay(other, 100);
    (servers, leader, follower)
}

#[test]
fn the_leader_shows_what_a_follower_has_acknowledged_before_it() {
    let (servers, leader, follower) = with_late_leader();
    let (leader, follower) = (&servers.clients[leader], &servers.clients[follower]);
    let mut round = 0;
    wait_until("the follower is ahead of its leader", || {
        round += 1;
        let key = format!("key-{round}");
        let revision = follower.create(&key);
        let is_ahead = leader.read(&local_range(&key)).kvs.is_empty();
        let at_revision = RangeRequest { revision, ..range(&key) };
        assert_eq!(leader.call::<_, RangeResponse>("KV/Range", &at_revision).unwrap().kvs.len(), 1);
        is_ahead
    });

    let created = follower.create("watched");
    assert_eq!(leader.watch(&watch_from("watched", created)).revisions_up_to(created, created), [created]);

    leader.compact(follower.create("compacted"));

    follower.grant(7, 600);
    assert!(leader.time_to_live(7) > 0);
    follower.grant(8, 600);
    assert_eq!(leader.keep_alive(8).1.ttl, 600);
    let _ = follower.call::<_, LeaseRevokeResponse>("Lease/LeaseRevoke", &LeaseRevokeRequest { id: 7 });
    assert_eq!(leader.time_to_live(7), -1);
}
