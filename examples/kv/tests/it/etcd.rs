//! Uses servers as clients of etcd do. The tests in this file speak the JSON form of its protocol, and those
//! in the modules mostly gRPC.

pub(crate) mod calls;
mod capacity;
mod client;
mod follower_commits;
mod leaderless;
mod leases;
mod locks;
mod long_reads;
mod many_leases;
mod members;
mod monitoring;
mod own_writes;
mod past_bugs;
mod renewals;
mod restore;
mod rights;
mod servers;
mod space;
mod surface;
mod uptime;
mod watches;

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raft_kv::command::import::{Begin, Import, Step};
use serde_json::{Value, json};

use self::servers::{READER, Servers, WRITER};
use crate::harness::{Cluster, Response, STEADY, connect, request, wait_until};

/// Starts three servers, of which the first one leads. Returns their addresses for etcd's clients too.
fn start() -> (Cluster, Vec<SocketAddr>) {
    let mut cluster = Cluster::new(3, &STEADY);
    let addrs = cluster.serve_etcd();
    cluster.start_led_by_first();
    (cluster, addrs)
}

fn text(text: &str) -> String {
    STANDARD.encode(text)
}

fn post(addr: SocketAddr, call: &str, body: &Value) -> Response {
    request(addr, "POST", &format!("/v3/{call}"), &[], body.to_string().as_bytes()).unwrap()
}

/// Makes a call that must succeed.
fn call(addr: SocketAddr, name: &str, body: &Value) -> Value {
    let response = post(addr, name, body);
    assert_eq!(response.status, 200, "{name} {body}: {response:?}");
    response.json()
}

/// Returns the value of a key, if it exists.
fn get(addr: SocketAddr, key: &str) -> Option<Value> {
    call(addr, "kv/range", &json!({ "key": text(key) }))["kvs"].get(0).cloned()
}

#[test]
fn both_protocols_show_the_same_data_on_every_node() {
    let (cluster, addrs) = start();
    for (number, addr) in addrs.iter().enumerate() {
        let (key, value) = (format!("k{number}"), format!("v{number}"));
        call(*addr, "kv/put", &json!({ "key": text(&key), "value": text(&value) }));
        for other in &addrs {
            assert_eq!(get(*other, &key).unwrap()["value"], text(&value));
        }
        for node in &cluster.nodes {
            assert_eq!(node.get(&format!("/kv/{key}")).unwrap().text(), value);
        }
    }
    let before = get(addrs[0], "k1").unwrap();
    assert_eq!(cluster.nodes[2].put("/kv/k1", "new").unwrap().status, 204);
    let after = get(addrs[1], "k1").unwrap();
    assert_eq!((&after["value"], &after["version"]), (&json!(text("new")), &json!("2")));
    assert_eq!(after["create_revision"], before["create_revision"]);
    assert_ne!(after["mod_revision"], before["mod_revision"]);
    call(addrs[1], "lease/grant", &json!({ "ID": 7, "TTL": 600 }));
    call(addrs[1], "kv/put", &json!({ "key": text("k"), "lease": 7 }));
    let lease = call(addrs[2], "lease/timetolive", &json!({ "ID": 7, "keys": true }));
    assert_eq!((&lease["grantedTTL"], &lease["keys"]), (&json!("600"), &json!([text("k")])));

    let members = call(addrs[0], "cluster/member/list", &json!({}));
    let urls: Vec<String> = addrs.iter().map(|addr| format!("http://{addr}")).collect();
    assert_eq!(members["members"].as_array().unwrap().len(), 3);
    for (member, url) in members["members"].as_array().unwrap().iter().zip(urls) {
        assert_eq!(member["clientURLs"], json!([url]));
    }
}

#[test]
fn a_watch_reports_events_from_its_start_on() {
    let (_cluster, addrs) = start();
    let follower = addrs[1];
    call(follower, "kv/put", &json!({ "key": text("a"), "value": text("1") }));
    let mut stream = connect(follower);
    let watch = json!({ "create_request": { "key": text("a"), "start_revision": 2, "prev_kv": true } });
    let watch = watch.to_string();
    let head =
        format!("POST /v3/watch HTTP/1.1\r\nhost: {follower}\r\ncontent-length: {}\r\n\r\n", watch.len());
    stream.write_all((head + &watch).as_bytes()).unwrap();
    call(addrs[0], "kv/put", &json!({ "key": text("a"), "value": text("2") }));
    call(addrs[1], "kv/deleterange", &json!({ "key": text("a") }));
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    let mut events = Vec::new();
    while events.len() < 3 {
        let line = lines.next().expect("the watch continues");
        if let Ok(Value::Object(response)) = serde_json::from_str(&line) {
            events.extend(response["result"]["events"].as_array().cloned().unwrap_or_default());
        }
    }
    assert_eq!(events[0]["kv"]["value"], text("1"));
    assert_eq!(
        (&events[1]["kv"]["value"], &events[1]["prev_kv"]["value"]),
        (&json!(text("2")), &json!(text("1")))
    );
    assert_eq!((&events[2]["type"], &events[2]["prev_kv"]["value"]), (&json!("DELETE"), &json!(text("2"))));
}

#[test]
fn tokens_give_the_same_rights_as_in_the_http_api() {
    let servers = Servers::start(1, &[]);
    let addrs = &servers.addrs;
    let ask = |name: &str, token: &str| {
        let body = json!({ "key": text("k") }).to_string();
        let headers = [("authorization", token)];
        request(addrs[0], "POST", &format!("/v3/kv/{name}"), &headers, body.as_bytes())
    };
    for (name, token, status) in [
        ("range", READER, 200),
        ("range", WRITER, 200),
        ("put", READER, 403),
        ("put", &format!("Bearer {WRITER}"), 200),
    ] {
        assert_eq!(ask(name, token).unwrap().status, status, "{name} {token}");
    }
    // Clients fetch a new token and retry if theirs is called invalid, which never ends if they have none.
    let (invalid, missing) =
        (ask("range", "xxxxxxxxxxxxxxxx").unwrap(), post(addrs[0], "kv/range", &json!({})));
    assert_eq!((invalid.status, &invalid.json()["error"]), (401, &json!("etcdserver: invalid auth token")));
    assert_eq!((missing.status, &missing.json()["error"]), (400, &json!("etcdserver: user name is empty")));
    // Clients that know only users and passwords send the token as the password.
    let login =
        |password| post(addrs[0], "auth/authenticate", &json!({ "name": "me", "password": password }));
    assert_eq!(login(WRITER).json()["token"], WRITER);
    assert_eq!(login("xxxxxxxxxxxxxxxx").status, 400);
}

#[test]
fn leases_and_restores_work_although_a_member_has_never_reported_its_version() {
    let mut cluster = Cluster::new(3, &["--vouch"]);
    let addr = cluster.nodes[0].serve_etcd();
    cluster.nodes[..2].iter_mut().for_each(|node| node.start());
    cluster.leader();
    wait_until("a restore is possible", || cluster.nodes[0].get("/restore").is_ok_and(|it| it.status == 200));
    let lease = json!({ "ID": call(addr, "lease/grant", &json!({ "TTL": 1 }))["ID"] });
    wait_until("the lease expires", || call(addr, "lease/timetolive", &lease)["TTL"] == "-1");

    // The backup of a full store needs the margin of the latest commands.
    let begin = Begin { size: raft_kv::machine::MAX_DATA + 1, has_revisions: true, overwrite: true };
    let step = Import { id: 1, step: Step::Begin(begin) }.encode();
    wait_until("it fits", || cluster.nodes[0].put("/restore", &step).is_ok_and(|it| it.status == 200));
}

#[test]
fn a_transaction_with_too_large_a_response_is_refused_by_every_node() {
    let (_cluster, addrs) = start();
    let put = json!({ "request_put": { "key": text("own"), "value": text(&"v".repeat(300 << 10)) } });
    let mut success = vec![json!({ "request_range": { "key": text("own") } }); 127];
    success.insert(0, put);
    for addr in &addrs {
        let refused = post(*addr, "kv/txn", &json!({ "success": success }));
        assert_eq!(refused.status, 400);
        assert!(refused.text().contains("nothing was changed"), "{refused:?}");
        assert_eq!(get(*addr, "own"), None);
    }
}
