//! The size of a request, and the memory for all of them.

use bytes::Bytes;
use raft_etcd::Code;
use raft_etcd::messages::PutResponse;
use raft_kv_store::command::MAX_KEY;

use super::{Capped, MIB, exists, put, write};
use crate::grpc::encode;
use crate::harness::{request, wait_until};

#[test]
fn a_request_or_a_key_that_is_too_long_is_refused() {
    let mut servers = Capped::start(1, 60);
    let client = servers.connect();
    write(&client, "largest", 3 * MIB / 2 - 100);
    write(&client, &"k".repeat(MAX_KEY), 1);
    for request in [put("large", 3 * MIB / 2), put(&"k".repeat(MAX_KEY + 1), 1)] {
        let refused = client.call::<PutResponse>("KV/Put", &request).unwrap_err();
        assert!(refused.is(Code::InvalidArgument), "{refused:?}");
    }
    // The server must not reserve the 4 GiB that this announces.
    let mut call = client.open("KV/Put");
    call.send_bytes(Bytes::from_static(&[0, 255, 255, 255, 255]));
    assert!(call.next::<PutResponse>().unwrap_err().is(Code::InvalidArgument));
    let json = format!(r#"{{"key":"bGFyZ2U=","value":"{}"}}"#, "AAAA".repeat(MIB));
    assert_eq!(request(servers.etcd[0], "POST", "/v3/kv/put", &[], json.as_bytes()).unwrap().status / 100, 4);
    assert!(!exists(&client, "large"));
    servers.assert_alive();
}

#[test]
fn incomplete_requests_beyond_their_budget_are_refused() {
    let mut servers = Capped::start(1, 60);
    let client = servers.connect();
    let whole = encode(&put("k", MIB - 100));
    let mut held = Vec::new();
    // The budget is 256 MiB. Each probe travels beside the new requests, and takes as long as they do.
    let refused = loop {
        assert!(held.len() < 400, "the requests have no budget");
        for _ in 0..16 {
            let mut call = client.open("KV/Put");
            call.send_bytes(whole.slice(..whole.len() - 1));
            held.push(call);
        }
        // An empty key is refused after the request has arrived, so the probe writes nothing.
        let probe = client.call::<PutResponse>("KV/Put", &put("", 5 * MIB / 4)).unwrap_err();
        if !probe.is(Code::InvalidArgument) {
            break probe;
        }
    };
    assert!(refused.is(Code::ResourceExhausted) && held.len() >= 240, "{refused:?} after {}", held.len());
    drop(held);
    wait_until("the budget is free", || client.call::<PutResponse>("KV/Put", &put("k", MIB)).is_ok());
    servers.assert_alive();
}
