//! The number of connections, and clients that keep theirs busy.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use raft_etcd::Code;
use raft_etcd::messages::{RangeResponse, RequestUnion, WatchCreateRequest, WatchRequest, WatchResponse};

use super::{Capped, list, write};
use crate::harness::{connect, request, wait_until};
use crate::tls::{certify, encrypt};

/// Opens a watch in JSON on a connection of its own. Returns the connection if the watch is accepted.
fn watch(addr: SocketAddr) -> Option<TcpStream> {
    let body = r#"{"create_request":{"key":"YQ=="}}"#;
    let head =
        format!("POST /v3/watch HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n", body.len());
    let (mut stream, mut status) = (connect(addr), [0; 12]);
    stream.write_all((head + body).as_bytes()).unwrap();
    stream.read_exact(&mut status).unwrap();
    assert!(matches!(&status[9..], b"200" | b"503"), "{}", status.escape_ascii());
    status.ends_with(b"200").then_some(stream)
}

#[test]
fn the_limit_follows_the_open_files_and_leaves_room_for_probes() {
    let mut servers = Capped::start(1, 60);
    let (etcd, limit) = (servers.etcd[0], servers.metric("raft_kv_connections_limit"));
    assert_eq!(limit, 1344);
    let mut watchers = Vec::new();
    wait_until("all slots are taken", || {
        watchers.extend((watchers.len()..limit).map_while(|_| watch(etcd)));
        watchers.len() == limit
    });

    let before = servers.metric("raft_kv_connections_refused_total");
    assert!((0..20).all(|_| watch(etcd).is_none()));
    let refused = servers.connect().call::<RangeResponse>("KV/Range", &list()).unwrap_err();
    assert!(refused.is(Code::Unavailable), "{refused:?}");
    assert_eq!(servers.cluster.nodes[0].put("/kv/k", "v").unwrap().status, 503);
    for path in ["/health", "/version"] {
        assert_eq!(request(etcd, "GET", path, &[], b"").unwrap().status, 200, "{path}");
    }
    assert_eq!(servers.metric("raft_kv_connections_refused_total"), before + 22);
    assert!(servers.metric("raft_kv_connections") > limit);
    let warnings = || servers.cluster.nodes[0].logged("refused a client: too many connections");
    wait_until("the refusal is logged", || warnings() > 0);
    assert!(warnings() < 10);

    drop(watchers);
    wait_until("the slots are free", || servers.metric("raft_kv_connections") < 10);
    servers.assert_alive();
}

#[test]
fn a_connection_has_10_000_streams_and_the_next_one_waits() {
    let mut servers = Capped::start(1, 60);
    let client = servers.connect();
    write(&client, "k/0", 1);
    assert_eq!(client.link.max_streams(), 10_000);
    let mut open: Vec<_> = (0..10_000).map(|_| client.open("Watch/Watch")).collect();
    let mut next = client.begin("KV/Range", &list());
    // Only a stream that has been sent can make room.
    let create = WatchCreateRequest { key: "w".into(), ..WatchCreateRequest::default() };
    let mut last = open.pop().unwrap();
    last.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    assert!(last.next::<WatchResponse>().unwrap().created);
    drop(last);
    assert_eq!(next.next::<RangeResponse>().unwrap().count, 1);
    servers.assert_alive();
}

#[test]
fn a_refused_certificate_is_logged_but_not_each_time() {
    let dir = tempfile::tempdir().unwrap();
    certify(dir.path(), "1");
    certify(&dir.path().join("foreign"), "1");
    let mut servers = Capped::new(1, &["--https"]);
    servers.cluster.nodes[0].use_certificates(dir.path());
    servers.cluster.start_all();
    wait_until("the server listens", || TcpStream::connect(servers.etcd[0]).is_ok());

    let get_version = |client| {
        let mut stream = encrypt(connect(servers.etcd[0]), dir.path(), ["ca", "node-1.raft"], Some(client));
        stream.write_all(b"GET /version HTTP/1.1\r\nhost: localhost\r\n\r\n")?;
        stream.read_exact(&mut [0; 12])
    };
    get_version("node-1").unwrap();
    assert!((0..10).all(|_| get_version("foreign/node-1").is_err()));
    let warnings = || servers.cluster.nodes[0].logged("refused a client's certificate");
    wait_until("the refusal is logged", || warnings() > 0);
    assert!(warnings() < 5);
}
