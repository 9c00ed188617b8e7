//! Renews many leases on one stream through a follower, as etcd's client libraries do, on slow links.
//!
//! An optimised build has 50,000 leases, and a debug build 1,000. `TEST_LEASES` sets another number.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use raft_etcd::messages::LeaseKeepAliveRequest;

use super::calls::KeepAlive;
use super::client::{Client, retry};
use super::servers::Servers;
use super::uptime::Uptime;
use crate::grpc::Status;
use crate::harness::wait_until;

/// The number of threads that grant leases.
const GRANTERS: i64 = 100;
/// The seconds for which a lease may outlast its time while there is a leader.
const LATE: u64 = 2;

/// Renews these leases on the stream, or on a new one if it has failed. Returns whether all still exist.
fn renew(client: &Client, stream: &mut Option<KeepAlive>, ids: &[i64]) -> Result<bool, Status> {
    let Some((first, others)) = ids.split_first() else { return Ok(true) };
    let mut open = match stream.take() {
        Some(open) => {
            open.send(LeaseKeepAliveRequest { id: *first });
            open
        }
        None => client.try_keep_alive(*first)?,
    };
    others.iter().for_each(|id| open.send(LeaseKeepAliveRequest { id: *id }));
    for id in ids {
        let response = open.next()?;
        assert_eq!(response.id, *id, "responses have the order of the requests");
        if response.ttl == 0 {
            return Ok(false);
        }
    }
    *stream = Some(open);
    Ok(true)
}

/// Grants the leases 1 to `count`, and renews them three times per TTL until the last would have ended
/// without that. Returns whether all still exist.
fn stay_alive(client: &Client, count: i64, ttl: u64) -> bool {
    // The next id of each granter.
    let next: Vec<AtomicI64> = (1..=GRANTERS).map(AtomicI64::new).collect();
    let is_granted =
        |id: &i64| *id < next[usize::try_from((id - 1) % GRANTERS).unwrap()].load(Ordering::SeqCst);
    std::thread::scope(|scope| {
        for next in &next {
            scope.spawn(move || {
                while let id = next.load(Ordering::SeqCst)
                    && id <= count
                {
                    client.grant(id, ttl.cast_signed());
                    next.fetch_add(GRANTERS, Ordering::SeqCst);
                }
            });
        }
        let (mut stream, mut last_grant, mut known) = (None, Instant::now(), 0);
        loop {
            let (start, ids) = (Instant::now(), (1..=count).filter(is_granted).collect::<Vec<i64>>());
            if ids.len() > known {
                (known, last_grant) = (ids.len(), start);
            }
            if !retry("the leases are renewed", || renew(client, &mut stream, &ids)).unwrap() {
                return false;
            }
            if start - last_grant > Duration::from_secs(ttl + LATE) {
                return i64::try_from(known) == Ok(count);
            }
            std::thread::sleep((Duration::from_secs(ttl) / 3).saturating_sub(start.elapsed()));
        }
    })
}

#[test]
fn many_leases_stay_alive_on_one_stream_and_then_end_together() {
    let default = if cfg!(debug_assertions) { 1_000 } else { 50_000 };
    let count: i64 = std::env::var("TEST_LEASES").map_or(default, |count| count.parse().unwrap());
    let shortest = 3 + count.unsigned_abs() / if cfg!(debug_assertions) { 2_000 } else { 10_000 };
    // A busy machine can stall for a whole TTL, so there is a second attempt. Renewals that each wait for the
    // network are too slow for both.
    let survived = [shortest, 4 * shortest].into_iter().find_map(|ttl| {
        let servers = Servers::start(3, &[]);
        (0..3).for_each(|node| servers.delay(node, 10));
        let [_, follower, _] = servers.roles();
        stay_alive(&servers.clients[follower], count, ttl).then_some((servers, follower, ttl))
    });
    let (servers, follower, ttl) = survived.expect("leases have ended although they were renewed");

    let (client, mut uptime) = (&servers.clients[follower], Uptime::default());
    let limit = Duration::from_secs(ttl + LATE);
    // A long TTL can exceed the timeout of one wait, so each wait is for one second of it.
    for left in (0..ttl.cast_signed()).rev() {
        wait_until("the leases run out", || {
            let lived = uptime.measure(client);
            let is_shorter = client.time_to_live(count) <= left;
            assert!(is_shorter || lived <= limit, "leases of {ttl} s have time left after {lived:?}");
            is_shorter
        });
    }
    wait_until("all leases have ended", || {
        let lived = uptime.measure(client);
        // The list is long, so it is only read once the lease that was renewed last has ended.
        let have_ended = client.time_to_live(count) == -1 && client.leases().is_empty();
        assert!(have_ended || lived <= limit, "leases of {ttl} s exist after {lived:?}");
        have_ended
    });
}
