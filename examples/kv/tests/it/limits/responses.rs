//! The memory for responses and for events. Each has a budget of 64 MiB here.

use std::iter::repeat_n;

use raft_etcd::Code;
use raft_etcd::messages::{
    DeleteRangeRequest, DeleteRangeResponse, RangeRequest, RangeResponse, Request, RequestUnion, TxnRequest,
    TxnResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use serde_json::json;

use super::{Capped, END, FIRST, MIB, fill, list, txn};
use crate::grpc::{Call, Grpc};
use crate::harness::{request, wait_until};

/// Returns a transaction that lists the keys several times.
fn lists(count: usize) -> TxnRequest {
    txn(repeat_n(Request::RequestRange(list()), count))
}

/// Watches the keys with their previous values, `count` times on one stream.
fn watch(client: &Grpc, count: usize) -> Call {
    let create = WatchCreateRequest { key: FIRST, range_end: END, prev_kv: true, ..Default::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut stream = client.open("Watch/Watch");
    (0..count).for_each(|_| stream.send(&request));
    assert!((0..count).all(|_| stream.next::<WatchResponse>().unwrap().created));
    stream
}

fn delete_all(client: &Grpc) {
    let delete = DeleteRangeRequest { key: FIRST, range_end: END, prev_kv: false };
    client.call::<DeleteRangeResponse>("KV/DeleteRange", &delete).unwrap();
}

#[test]
fn lists_that_find_no_memory_in_time_are_refused() {
    let mut servers = Capped::start(1, 3);
    let client = servers.connect();
    fill(&client, 10, MIB, 0);
    let mut unread: Vec<Call> = (0..100).map(|_| client.begin("KV/Range", &list())).collect();
    let refused: Vec<_> = unread.iter_mut().filter_map(|call| call.started().err()).collect();
    assert!((94..100).contains(&refused.len()), "{} were refused", refused.len());
    assert!(refused.iter().any(|status| status.is(Code::ResourceExhausted)), "{refused:?}");
    servers.assert_alive();
    drop(unread);
    wait_until("the budget is free", || client.call::<RangeResponse>("KV/Range", &list()).is_ok());
}

#[test]
fn small_responses_that_are_not_read_have_a_limit_too() {
    let mut servers = Capped::start(1, 60);
    fill(&servers.connect(), 1, 30 << 10, 0);
    let client = Grpc::with_window(servers.etcd[0], 0).unwrap();
    let read = RangeRequest { serializable: true, ..list() };
    // They need 146 MiB, and the limit is 128 MiB.
    let _unread: Vec<Call> = (0..5_000).map(|_| client.begin("KV/Range", &read)).collect();
    wait_until("responses are dropped", || {
        servers.cluster.nodes[0].logged("dropped a response: too many are unread") > 0
    });
    servers.assert_alive();
}

#[test]
fn a_read_that_exceeds_the_budget_alone_is_refused_at_once() {
    let mut servers = Capped::start(1, 60);
    let client = servers.connect();
    fill(&client, 8, MIB, 0);
    let refused = client.call::<TxnResponse>("KV/Txn", &lists(128)).unwrap_err();
    assert!(refused.is(Code::ResourceExhausted), "{refused:?}");
    // A read that has waited without success gets another message.
    assert!(refused.message().contains("read fewer keys"), "{refused:?}");
    let json =
        json!({ "success": vec![json!({ "request_range": { "key": "ay8=", "range_end": "azA=" } }); 128] });
    let refused = request(servers.etcd[0], "POST", "/v3/kv/txn", &[], json.to_string().as_bytes()).unwrap();
    assert_eq!((refused.status, &refused.json()["code"]), (429, &json!(8)));
    servers.assert_alive();
}

/// This takes 30 s, but hardly any CPU time.
#[test]
fn a_client_that_does_not_read_its_response_loses_it() {
    let mut servers = Capped::start(1, 60);
    let client = servers.connect();
    fill(&client, 1, MIB, 0);
    let mut unread = client.begin("KV/Txn", &lists(40));
    unread.started().unwrap();
    client.begin("KV/Txn", &lists(40)).started().unwrap();
    unread.next::<TxnResponse>().map(drop).unwrap_err();
    servers.assert_alive();
}

#[test]
fn many_watches_of_a_large_delete_get_their_events_in_turn() {
    let mut servers = Capped::start(1, 60);
    let client = servers.connect();
    fill(&client, 5, MIB, 0);
    // Either kind has 1,000 MiB of events.
    let mut shared = watch(&client, 200);
    let mut streams: Vec<Call> = (0..200).map(|_| watch(&client, 1)).collect();
    delete_all(&client);
    servers.assert_alive();
    streams.truncate(2);
    for stream in streams.iter_mut().chain([&mut shared]) {
        let events = stream.next::<WatchResponse>().unwrap().events;
        assert_eq!(
            events.iter().map(|event| event.prev_kv.as_ref().unwrap().value.len()).sum::<usize>(),
            5 * MIB
        );
    }
    servers.assert_alive();
}

#[test]
fn a_watch_of_a_revision_that_exceeds_the_budget_is_cancelled_as_compacted() {
    let mut servers = Capped::start(1, 60);
    let client = servers.connect();
    fill(&client, 65, MIB, 0);
    let mut stream = watch(&client, 1);
    delete_all(&client);
    let response: WatchResponse = stream.next().unwrap();
    assert!(response.canceled && response.compact_revision > 0 && response.events.is_empty());
    servers.assert_alive();
}

#[test]
fn only_eight_backups_are_sent_at_once() {
    let mut servers = Capped::start(1, 3);
    let client = servers.connect();
    fill(&client, 4, MIB, 0);
    let mut unread: Vec<Call> = (0..1_000).map(|_| client.begin("Maintenance/Snapshot", &())).collect();
    let refused: Vec<_> = unread.iter_mut().filter_map(|call| call.started().err()).collect();
    assert!(refused.len() >= 992, "{} were refused", refused.len());
    assert!(refused.iter().any(|status| status.is(Code::ResourceExhausted)), "{refused:?}");
    drop(unread);
    crate::harness::wait_until("a backup gets its turn", || {
        client.begin("Maintenance/Snapshot", &()).started().is_ok()
    });
    servers.assert_alive();
}
