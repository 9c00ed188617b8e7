//! Checks nodes whose store is replaced by a snapshot.

use raft_etcd::messages::RangeRequest;

use crate::etcd::calls::{range, watch_from};
use crate::etcd::servers::{READER, SHORT_LOG, Servers, WRITER};
use crate::grpc::Code;

#[test]
fn a_restored_node_keeps_up() {
    let mut servers = Servers::start(3, &SHORT_LOG);
    let [other, behind, _] = servers.roles();
    let (restored, other) = (servers.clients[behind].clone(), servers.clients[other].clone());
    // The node is isolated again as soon as a snapshot has arrived, whether or not it is restored.
    for count in 1..=3 {
        servers.isolate(behind);
        other.create(&format!("k-missed-{count}"));
        // A leader whose snapshot isn't acknowledged keeps the entries after it, but its successor doesn't.
        let leader = servers.leader_among(&[(behind + 1) % 3, (behind + 2) % 3]);
        let successor = servers.cluster.nodes[3 - leader - behind].id;
        servers.administer(leader, "POST", "/transfer", &format!(r#"{{"to": {successor}}}"#));
        servers.leave_behind(behind);
        servers.heal(behind);
        // The node may have no leader yet.
        let _ = restored.defragment();
        servers.wait_for_snapshots(behind, count);
        let _ = restored.defragment();
    }

    let refused = restored.with("token", READER).try_put("k-refused", "v").unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    restored.with("token", WRITER).create("k-own");
    let all = RangeRequest { revision: other.with("token", WRITER).create("k-other"), ..range("k-") };
    let expected = other.read(&all).kvs;
    assert_eq!(expected.len(), 5);
    assert_eq!(restored.read(&all).kvs, expected);
    servers.restart(behind);
    assert_eq!(restored.read(&all).kvs, expected);
}

/// A client has seen events on one node, and resumes on another that is far behind.
#[test]
fn a_resumed_watch_never_goes_back() {
    let servers = Servers::start(3, &SHORT_LOG);
    let [other, behind, _] = servers.roles();
    let (lagging, other) = (&servers.clients[behind], &servers.clients[other]);
    servers.isolate(behind);
    let seen = ["k-1", "k-2", "k-3"].map(|key| other.create(key));
    servers.leave_behind(behind);
    // Of these watches, one starts within the snapshot, and the other after it.
    let later = other.create("unwatched") + 1;
    let mut watches = [seen[2], later].map(|start| lagging.watch(&watch_from("k-", start)));
    watches.iter().for_each(|watch| watch.request_progress());

    servers.heal(behind);
    servers.wait_for_snapshots(behind, 1);
    let last = other.create("k-4");
    assert_eq!(watches[0].revisions_up_to(seen[2], last), [seen[2], last]);
    assert_eq!(watches[1].revisions_up_to(later, last), [last]);
}
