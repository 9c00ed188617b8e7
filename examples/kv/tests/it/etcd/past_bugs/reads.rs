//! Checks reads whose result could depend on the node that gets them.

use std::time::Instant;

use raft_etcd::messages::{LeaseKeepAliveRequest, RangeRequest, RangeResponse, Request, TxnResponse};

use crate::etcd::calls::{put_request, range, revision, txn};
use crate::etcd::servers::Servers;
use crate::harness::wait_until;

/// Only one node needs the result of a read, but all must notice that it fails.
#[test]
fn a_compacted_read_fails_everywhere() {
    let servers = Servers::start(3, &[]);
    let (old, new) = (servers.clients[0].create("old"), servers.clients[0].create("new"));
    servers.clients[0].compact(new);
    let read = Request::RequestRange(RangeRequest { revision: old, ..range("old") });
    let request = txn([Request::RequestPut(put_request("k", "v")), read]);
    for client in &servers.clients {
        let error = client.call::<_, TxnResponse>("KV/Txn", &request).unwrap_err();
        assert_eq!(error.message(), "etcdserver: mvcc: required revision has been compacted");
    }
    for client in &servers.clients {
        let found = client.read(&range("k"));
        assert_eq!((revision(found.header), found.kvs), (new, Vec::new()));
    }
}

/// The requests wait in the sockets of the old leader, so it gets them before it learns of its successor.
#[test]
fn a_suspended_leader_confirms_nothing_stale() {
    let mut servers = Servers::start(3, &[]);
    let [old, second, third] = servers.roles();
    let (stale, fresh) = (servers.clients[old].clone(), servers.clients[second].clone());
    let leases = 1..=8;
    leases.clone().for_each(|id| stale.grant(id, 600));
    let mut streams: Vec<_> = leases.clone().map(|id| (id, stale.keep_alive(id).0)).collect();

    servers.cluster.nodes[old].pause();
    servers.leader_among(&[second, third]);
    let created = fresh.create("k");
    wait_until("a lost renewal would show", || fresh.time_to_live(*leases.end()) <= 596);
    let sent = Instant::now();
    streams.iter().for_each(|(id, stream)| stream.send(LeaseKeepAliveRequest { id: *id }));
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| match stale.attempt::<_, RangeResponse>("KV/Range", range("k")) {
                Ok(read) => assert!(revision(read.header) >= created && read.kvs.len() == 1, "{read:?}"),
                Err(error) => assert!(error.is_transient(), "{error}"),
            });
        }
        servers.cluster.nodes[old].resume();
    });
    for (id, stream) in &mut streams {
        if stream.next().is_ok() {
            let left = fresh.time_to_live(*id);
            let since = sent.elapsed().as_secs().cast_signed();
            assert!(left >= 598 - since, "{left} s are left {since} s after a confirmed renewal");
        }
    }
    assert!(stale.get("k").is_some());
}
