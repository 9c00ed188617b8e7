//! Checks which calls exist, with which rights, and by which methods of HTTP.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::Shutdown;
use std::time::Duration;

use raft_etcd::messages::{HealthCheckRequest, HealthCheckResponse, ServingStatus};
use serde_json::json;

use super::client::Client;
use super::servers::{ADMIN, READER, Servers, WRITER};
use super::text;
use crate::grpc::Code;
use crate::harness::{LONG, connect, request, wait_until};

/// The calls of etcd 3.5, those of its services `Lock` and `Election`, `RangeStream`, and the health service.
const CALLS: usize = 41 + 7 + 1 + 2;

/// Returns the service, the method and the right of each call in the table of `docs/etcd.md`.
fn documented() -> Vec<(&'static str, &'static str, &'static str)> {
    let (_, table) =
        include_str!("../../../docs/etcd.md").split_once("| service | calls | permission |").unwrap();
    let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
    let calls = rows.flat_map(|row| {
        let cells: Vec<&str> = row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
        cells[2].split("`, `").map(move |method| (cells[1], method, cells[3]))
    });
    calls.collect()
}

#[test]
fn the_documented_table_of_calls_is_true_and_complete() {
    let calls = documented();
    let names: BTreeSet<_> = calls.iter().map(|(service, method, _)| (*service, *method)).collect();
    assert_eq!((calls.len(), names.len()), (CALLS, CALLS));
    let (mut service, mut served) = ("", 0);
    for line in include_str!("../../../etcd/proto/etcd.proto").lines() {
        match line.trim().split([' ', '(']).collect::<Vec<_>>()[..] {
            ["service", name, ..] => service = name,
            ["rpc", method, ..] => served += usize::from(names.contains(&(service, method))),
            _ => {}
        }
    }
    assert_eq!(served, calls.iter().filter(|(.., right)| *right != "not supported").count());

    let servers = Servers::start(1, &[]);
    let anonymous = Client::new(servers.addrs[0]);
    let [reader, writer, admin] = [READER, WRITER, ADMIN].map(|token| anonymous.with("token", token));
    let unknown = [("KV", "Later", "not supported"), ("Later", "Range", "not supported")];
    for (service, method, right) in calls.into_iter().chain(unknown) {
        let package = match service {
            "Lock" => "v3lockpb",
            "Election" => "v3electionpb",
            "Health" => "grpc.health.v1",
            "Later" => "other",
            _ => "etcdserverpb",
        };
        let path = format!("/{package}.{service}/{method}");
        let refusal = |client: &Client, limit| {
            let first = client.stream::<(), ()>(&path, ()).map(|mut stream| stream.next_within(limit));
            let error = first.unwrap_or_else(|error| Some(Err(error)))?.err()?;
            let is_refusal = [Code::Unimplemented, Code::PermissionDenied].contains(&error.code());
            (is_refusal || error.message().ends_with("user name is empty")).then(|| error.code())
        };
        let (enough, too_little) = match right {
            "none" => (&anonymous, None),
            "read" => (&reader, Some((&anonymous, Code::InvalidArgument))),
            "write" => (&writer, Some((&reader, Code::PermissionDenied))),
            "admin" => (&admin, Some((&writer, Code::PermissionDenied))),
            _ => {
                for client in [&reader, &writer, &admin] {
                    assert_eq!(refusal(client, LONG), Some(Code::Unimplemented), "{path}");
                }
                continue;
            }
        };
        // A refusal arrives with the head of the response. Some other calls never respond.
        assert_eq!(refusal(enough, Duration::from_millis(50)), None, "{path}");
        if let Some((client, code)) = too_little {
            assert_eq!(refusal(client, LONG), Some(code), "{path}");
        }
    }
}

#[test]
fn the_health_service_needs_no_leader_and_reports_a_stop() {
    let mut servers = Servers::start(2, &[]);
    servers.cluster.nodes[1].kill();
    let client = Client::new(servers.addrs[0]).with("hasleader", "true");
    wait_until("there is no leader", || servers.clients[0].status().unwrap().leader == 0);
    let request = |service: &str| HealthCheckRequest { service: service.to_owned() };
    let check =
        |service| client.attempt::<_, HealthCheckResponse>("/grpc.health.v1.Health/Check", request(service));
    assert_eq!(check("").unwrap().status(), ServingStatus::Serving);
    assert_eq!(check("other").unwrap_err().code(), Code::NotFound);
    let [mut all, mut other] = ["", "other"].map(|service| {
        client.stream::<_, HealthCheckResponse>("/grpc.health.v1.Health/Watch", request(service)).unwrap()
    });
    assert_eq!(all.next().unwrap().status(), ServingStatus::Serving);
    assert_eq!(other.next().unwrap().status(), ServingStatus::ServiceUnknown);
    servers.cluster.nodes[0].stop();
    assert_eq!(all.next().unwrap().status(), ServingStatus::NotServing);
}

#[test]
fn only_post_changes_data_through_the_gateway() {
    let servers = Servers::start(1, &[]);
    let (client, key) = (&servers.clients[0], json!({ "key": text("k") }));
    let created = client.create("k");
    let txn = |operation: &str| json!({ "success": [{ operation: key }] });
    for (method, path, body, status) in [
        ("GET", "/v3/kv/range", key.clone(), 200),
        ("GET", "/v3/kv/txn", txn("request_range"), 200),
        ("GET", "/v3/maintenance/alarm", json!({}), 200),
        ("POST", "/v3beta/kv/range", key.clone(), 200),
        ("POST", "/v3/lease/revoke", json!({ "ID": 8 }), 404),
        ("POST", "/v3/auth/user/list", json!({}), 501),
        ("GET", "/v3/kv/deleterange", key.clone(), 405),
        ("GET", "/v3/kv/txn", txn("request_put"), 405),
        ("GET", "/v3/lock/lock", json!({}), 405),
        ("GET", "/v3/maintenance/alarm", json!({ "action": "ACTIVATE", "alarm": "NOSPACE" }), 405),
        ("PUT", "/v3/kv/put", key.clone(), 405),
    ] {
        let body = body.to_string();
        let response =
            request(servers.addrs[0], method, path, &[("authorization", ADMIN)], body.as_bytes()).unwrap();
        assert_eq!(response.status, status, "{method} {path}: {}", response.text());
        assert_eq!(response.headers.get("allow").is_some_and(|allow| allow == "POST"), status == 405);
    }
    assert_eq!(client.get("k").unwrap().mod_revision, created);
}

#[test]
fn a_client_that_has_closed_its_side_gets_its_response() {
    let servers = Servers::start(1, &[]);
    let addr = servers.addrs[0];
    for (target, expected) in [
        ("GET /version", r#"{"etcdcluster":"3.5.0","etcdserver":"3.5.30"}"#),
        ("POST /v3/auth/status", r#""enabled":true"#),
    ] {
        let (mut stream, mut response) = (connect(addr), String::new());
        write!(stream, "{target} HTTP/1.1\r\nhost: {addr}\r\nauthorization: {READER}\r\n\r\n").unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.contains(expected) && response.contains("cache-control: no-store"), "{response}");
    }
}

#[test]
fn the_frames_of_the_http_api_end_when_their_token_is_withdrawn() {
    let servers = Servers::start(1, &[]);
    let node = &servers.cluster.nodes[0];
    let streams = ["/watch", "/watch/node"].map(|path| {
        let (mut stream, mut status) = (connect(node.http), [0; 12]);
        write!(stream, "GET {path} HTTP/1.0\r\nauthorization: Bearer {READER}\r\n\r\n").unwrap();
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.0 200");
        stream
    });
    servers.withdraw_tokens();
    for mut stream in streams {
        wait_until("the stream has ended", || stream.read(&mut [0; 1 << 16]).unwrap() == 0);
    }
}

#[test]
fn a_json_stream_reports_a_first_error_by_its_status_and_a_later_one_in_a_line() {
    let servers = Servers::start(1, &[]);
    let addr = servers.addrs[0];
    let (token, body) =
        ([("authorization", READER)], json!({ "create_request": { "key": text("k") } }).to_string());
    let refused = request(addr, "POST", "/v3/lease/keepalive", &token, b"{}").unwrap();
    assert_eq!((refused.status, &refused.json()["code"]), (403, &json!(7)));

    let (mut stream, mut rest) = (connect(addr), String::new());
    let head = format!("authorization: {READER}\r\ncontent-length: {}", body.len());
    write!(stream, "POST /v3/watch HTTP/1.0\r\n{head}\r\n\r\n{body}").unwrap();
    stream.read_exact(&mut [0]).unwrap();
    servers.withdraw_tokens();
    stream.read_to_string(&mut rest).unwrap();
    assert!(rest.lines().last().unwrap().contains(r#""code":16,"grpc_code":16"#), "{rest}");
}
