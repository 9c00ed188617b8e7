//! The depth, the size and the work of a transaction.

use std::iter::repeat_n;

use raft_etcd::Code;
use raft_etcd::check::MAX_TXN_DEPTH;
use raft_etcd::messages::{RangeRequest, Request, SortOrder, SortTarget, TxnResponse};
use raft_kv_store::machine::MAX_READ_WORK;

use super::{Capped, MIB, exists, fill, list, put, txn};
use crate::grpc::{Grpc, Status};

/// Sends a transaction that also sets a key. Checks that the key is set if and only if it succeeds.
fn attempt(client: &Grpc, key: &str, others: impl IntoIterator<Item = Request>) -> Result<(), Status> {
    let request = txn([Request::RequestPut(put(key, 0))].into_iter().chain(others));
    let result = client.call::<TxnResponse>("KV/Txn", &request).map(drop);
    assert_eq!(exists(client, key), result.is_ok(), "{key}: {result:?}");
    result
}

fn read() -> Request {
    Request::RequestRange(RangeRequest { key: "none".into(), ..RangeRequest::default() })
}

fn nest(requests: impl IntoIterator<Item = Request>) -> Request {
    Request::RequestTxn(txn(requests))
}

#[test]
fn a_transaction_that_is_too_deep_is_refused_and_not_applied() {
    let mut servers = Capped::start(1, 60);
    let client = servers.connect();
    for depth in [MAX_TXN_DEPTH, MAX_TXN_DEPTH + 1, 49, 50, 51, 200] {
        let nested = (1..depth).fold(read(), |inner, _| nest([inner]));
        match attempt(&client, &depth.to_string(), [nested]) {
            Ok(()) => assert_eq!(depth, MAX_TXN_DEPTH),
            Err(status) => assert!(depth > MAX_TXN_DEPTH && status.is(Code::InvalidArgument), "{status:?}"),
        }
    }
    servers.assert_alive();
}

#[test]
fn a_transaction_that_reads_too_many_keys_is_refused() {
    let mut servers = Capped::start(1, 60);
    let client = servers.connect();
    // Comparing a value counts once for each KiB.
    fill(&client, 64, MIB / 4, 0);
    let sorted = RangeRequest {
        sort_target: SortTarget::Value.into(),
        sort_order: SortOrder::Ascend.into(),
        limit: 1,
        keys_only: true,
        ..list()
    };
    let block = nest(repeat_n(Request::RequestRange(sorted), 64));
    let blocks = usize::try_from(MAX_READ_WORK).unwrap() / (64 * 64 * 256) + 1;
    client.call::<TxnResponse>("KV/Txn", &txn([block.clone()])).unwrap();
    let refused = client.call::<TxnResponse>("KV/Txn", &txn(repeat_n(block, blocks))).unwrap_err();
    assert!(format!("{refused:?}").contains("visits too many keys"), "{refused:?}");
    servers.assert_alive();
}
