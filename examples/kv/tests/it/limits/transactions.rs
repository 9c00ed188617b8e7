//! The depth, the size and the work of a transaction.

use std::iter::repeat_n;

use raft_etcd::Code;
use raft_etcd::check::{MAX_TXN_DEPTH, MAX_TXN_OPS, MAX_TXN_TOTAL};
use raft_etcd::messages::{
    Compare, CompareResult, RangeRequest, Request, SortOrder, SortTarget, TargetUnion, TxnRequest,
    TxnResponse,
};
use raft_kv_store::machine::{MAX_READ_WORK, MAX_WRITE_WORK};

use super::{Capped, END, FIRST, MIB, exists, fill, list, put, txn};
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
fn nesting_does_not_multiply_the_number_of_operations_without_limit() {
    let mut servers = Capped::start(1, 60);
    let client = servers.connect();
    attempt(&client, "flat", repeat_n(read(), MAX_TXN_OPS - 1)).unwrap();
    assert!(attempt(&client, "long", repeat_n(read(), MAX_TXN_OPS)).unwrap_err().is(Code::InvalidArgument));
    let block = nest(repeat_n(nest(repeat_n(read(), 32)), 32));
    attempt(&client, "nested", [block.clone()]).unwrap();
    let refused = attempt(&client, "multiplied", repeat_n(block, MAX_TXN_TOTAL / 1024)).unwrap_err();
    assert!(refused.is(Code::InvalidArgument), "{refused:?}");
    servers.assert_alive();
}

#[test]
fn a_transaction_that_visits_too_many_keys_is_refused_and_not_applied() {
    const KEYS: usize = 512;
    let mut servers = Capped::start(1, 60);
    let client = servers.connect();
    fill(&client, KEYS, 1, 0);
    let all_exist = Compare {
        key: FIRST,
        range_end: END,
        result: CompareResult::Greater.into(),
        target_union: Some(TargetUnion::Version(0)),
        ..Compare::default()
    };
    let block = Request::RequestTxn(TxnRequest { compare: vec![all_exist; 64], ..TxnRequest::default() });
    attempt(&client, "little", [block.clone()]).unwrap();
    let blocks = usize::try_from(MAX_WRITE_WORK).unwrap() / (64 * KEYS) + 1;
    let refused = attempt(&client, "much", repeat_n(block, blocks)).unwrap_err();
    assert!(refused.is(Code::ResourceExhausted) || refused.is(Code::InvalidArgument), "{refused:?}");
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
