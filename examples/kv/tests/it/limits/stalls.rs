//! Large requests stall neither the leader nor other clients.
//!
//! A busy machine can stall them, too. So each test has several attempts, which a stall in the server would
//! all fail.

use std::iter::repeat_n;
use std::time::{Duration, Instant};

use prost::Message;
use raft_etcd::messages::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest,
    RangeRequest, RangeResponse, Request, SortOrder, SortTarget, TxnResponse,
};

use super::{Capped, FIRST, fill, list, retry, txn, write};
use crate::grpc::Grpc;

const ATTEMPTS: usize = 5;

/// Makes a call, and returns whether the term is still the same once all nodes have applied it.
fn keeps_leader(servers: &mut Capped, client: &Grpc, method: &str, request: &impl Message) -> bool {
    let term = || write(client, "term", 0).header.unwrap().raft_term;
    let before = term();
    let succeeded = client.call::<()>(method, request).is_ok();
    servers.cluster.wait_applied(0);
    succeeded && term() == before
}

#[test]
fn a_large_delete_revoke_or_compaction_costs_no_election() {
    const KEYS: usize = 10_000;
    let mut servers = Capped::start(3, 60);
    let leader = servers.cluster.leader();
    let client = Grpc::connect(servers.etcd[leader]);
    let kept = (0..ATTEMPTS).any(|_| {
        let grant = LeaseGrantRequest { ttl: 3600, id: 0 };
        let id = retry(|| client.call::<LeaseGrantResponse>("Lease/LeaseGrant", &grant)).id;
        fill(&client, KEYS, 1, id);
        let half = DeleteRangeRequest { key: FIRST, range_end: "k/55".into(), prev_kv: false };
        let deleted = keeps_leader(&mut servers, &client, "KV/DeleteRange", &half);
        let revoked = keeps_leader(&mut servers, &client, "Lease/LeaseRevoke", &LeaseRevokeRequest { id });
        let revision = write(&client, "last", 0).header.unwrap().revision;
        let compaction = CompactionRequest { revision, physical: true };
        keeps_leader(&mut servers, &client, "KV/Compact", &compaction) && deleted && revoked
    });
    assert!(kept, "every attempt had an election");
    assert_eq!(retry(|| client.call::<RangeResponse>("KV/Range", &list())).count, 0);
    servers.assert_alive();
}

#[test]
fn a_long_read_does_not_hold_up_writes() {
    let mut servers = Capped::start(1, 60);
    // The read and the writes share a connection, as those of one client do.
    let client = servers.connect();
    fill(&client, 2_000, 1, 0);
    let (sort_order, sort_target) = (SortOrder::Descend.into(), SortTarget::Mod.into());
    let newest = RangeRequest { limit: 1, sort_order, sort_target, ..list() };
    let read = txn(repeat_n(Request::RequestRange(newest), 128));
    let mut seen = Vec::new();
    let overtaken = (0..ATTEMPTS).any(|_| {
        let (began, mut slowest) = (Instant::now(), Duration::ZERO);
        std::thread::scope(|scope| {
            let reader = scope.spawn(|| client.call::<TxnResponse>("KV/Txn", &read).unwrap());
            while !reader.is_finished() {
                let sent = Instant::now();
                write(&client, "other", 1);
                slowest = slowest.max(sent.elapsed());
            }
        });
        seen.push((slowest, began.elapsed()));
        slowest < began.elapsed() / 3
    });
    assert!(overtaken, "the slowest write and the read took {seen:?}");
    servers.assert_alive();
}
