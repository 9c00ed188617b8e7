//! The number of connections, and clients that keep theirs busy.

use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use raft_etcd::Code;
use raft_etcd::messages::{RangeResponse, RequestUnion, WatchCreateRequest, WatchRequest, WatchResponse};

use super::{Capped, list, write};
use crate::grpc::encode;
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
fn calls_that_are_cancelled_while_the_server_is_paused_leave_the_connection_open() {
    const CALLS: u32 = 3_000;
    let [data, headers, reset, settings, goaway] = [0, 1, 3, 4, 7];
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    };
    let head = b"\x83\x86\x04\x16/etcdserverpb.KV/Range\x01\x09localhost\x0f\x10\x10application/grpc";
    let call = |id| [frame(headers, 4, id, head), frame(data, 1, id, &encode(&list()))].concat();
    let mut bytes = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(settings, 0, 0, &[])].concat();
    for id in (1..2 * CALLS).step_by(2) {
        bytes.extend([call(id), frame(reset, 0, id, &[0, 0, 0, 8])].concat());
    }
    bytes.extend(call(2 * CALLS + 1));

    let mut servers = Capped::start(1, 60);
    let mut stream = connect(servers.etcd[0]);
    servers.cluster.nodes[0].pause();
    // The system may not buffer it all.
    let (early, late) = bytes.split_at(32 << 10);
    stream.write_all(early).unwrap();
    servers.cluster.nodes[0].resume();
    stream.write_all(late).unwrap();
    let mut stream = BufReader::new(stream);
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head).unwrap();
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        stream.read_exact(&mut payload).unwrap();
        assert_ne!(head[3], goaway, "{}", payload.escape_ascii());
        if head[3] == data && head[5..] == (2 * CALLS + 1).to_be_bytes() {
            break;
        }
    }
    servers.assert_alive();
}

#[test]
fn a_burst_of_new_watches_is_slowed_down_and_blocks_no_other_call() {
    // The requests exceed the server's window for a stream, and the responses exceed the client's.
    const WATCHES: usize = 20_000;
    let mut servers = Capped::start(1, 60);
    let client = servers.connect();
    let mut stream = client.open("Watch/Watch");
    for number in 0..WATCHES {
        let create =
            WatchCreateRequest { key: format!("w/{number}").into(), ..WatchCreateRequest::default() };
        stream.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    }
    stream.started().unwrap();
    write(&client, "other", 1 << 20);
    for _ in 0..WATCHES {
        let response: WatchResponse = stream.next().unwrap();
        assert!(response.created && !response.canceled, "{response:?}");
    }
    write(&client, "w/7", 1);
    assert_eq!(stream.next::<WatchResponse>().unwrap().events[0].kv.as_ref().unwrap().key, "w/7");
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
