//! Checks the rights of transactions and open streams.

use raft_etcd::messages::{Request, TxnRequest, TxnResponse};

use super::calls::{put_request, range, txn, watch_from};
use super::servers::{ADMIN, READER, Servers, WRITER};
use crate::grpc::Code;
use crate::harness::signal;

#[test]
fn a_transaction_needs_the_right_to_write_only_if_it_can_write() {
    let servers = Servers::start(1, &[]);
    let reader = servers.clients[0].with("token", READER);
    let run = |request| reader.call::<_, TxnResponse>("KV/Txn", &request).map_err(|error| error.code());
    let reads = txn([Request::RequestRange(range("k"))]);
    let writes = txn([Request::RequestPut(put_request("k", "v"))]);
    assert!(run(reads.clone()).unwrap().succeeded);
    assert!(run(txn([Request::RequestTxn(reads.clone())])).unwrap().succeeded);

    let in_unused_branch = TxnRequest { failure: writes.success.clone(), ..reads };
    for request in [writes.clone(), txn([Request::RequestTxn(writes)]), in_unused_branch] {
        assert_eq!(run(request), Err(Code::PermissionDenied));
    }
    assert_eq!(reader.get("k"), None);
}

#[test]
fn streams_end_when_their_token_is_withdrawn() {
    let servers = Servers::start(1, &[]);
    let admin = &servers.clients[0];
    let (writer, reader) = (admin.with("token", WRITER), admin.with("token", READER));
    admin.grant(1, 600);
    let (mut withdrawn, (mut renewals, _)) = (writer.watch(&watch_from("k", 0)), writer.keep_alive(1));
    let mut kept = reader.watch(&watch_from("k", 0));

    std::fs::write(&servers.tokens, format!("admin {ADMIN}\nread {READER}\n")).unwrap();
    signal("HUP", servers.cluster.nodes[0].pid());
    assert_eq!(withdrawn.next().unwrap_err().code(), Code::Unauthenticated);
    assert_eq!(renewals.next().unwrap_err().code(), Code::Unauthenticated);
    let created = admin.create("k");
    assert_eq!(kept.revisions_up_to(created, created), [created]);
}
